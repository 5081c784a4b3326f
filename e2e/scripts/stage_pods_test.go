package scripts

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/stories"
)

// nodeMonitorGrace is how long Kubernetes waits for a silent kubelet.
const nodeMonitorGrace = 45 * time.Second

// fakeKubernetes has the state of the kubelets, the network plugin and the controllers of Nodes and EndpointSlices.
type fakeKubernetes struct {
	pods          []storyPod
	kubeletSeenAt map[string]time.Time
	notReady      map[string]bool
	bootReported  map[string]bool
	sliceInputs   map[string]string // what the EndpointSlices of each Service were made from
}

type storyPod struct {
	stories.Pod
	number int // the last part of its addresses
}

func newFakeKubernetes() fakeKubernetes {
	return fakeKubernetes{
		kubeletSeenAt: map[string]time.Time{}, notReady: map[string]bool{}, bootReported: map[string]bool{}, sliceInputs: map[string]string{},
	}
}

func (p storyPod) address(ipv4 bool) netip.Addr { return podAddress(p.Node, p.number, ipv4) }

// SetPods gives a new pod the first free address of its node, so addresses are reused at once.
func (s *stage) SetPods(pods []stories.Pod) error {
	var next []storyPod
	for _, pod := range pods {
		p := storyPod{pod, 1}
		if i := slices.IndexFunc(s.pods, func(old storyPod) bool { return old.Name == pod.Name }); i >= 0 {
			p.number = s.pods[i].number
		}
		isTaken := func(other storyPod) bool {
			return other.Name != p.Name && other.Node == p.Node && other.number == p.number
		}
		for slices.ContainsFunc(slices.Concat(s.pods, next), isTaken) {
			p.number++
		}
		next = append(next, p)
	}
	s.locked(func() {
		for i, p := range slices.Concat(s.pods, next) {
			s.silentBackends[p.address(true)], s.silentBackends[p.address(false)] = i < len(s.pods), i < len(s.pods)
		}
	})
	s.pods = next
	s.locked(s.applyNetworkPolicy)
	return nil
}

// applyNetworkPolicy applies the fault policy to all pods. The caller holds mu.
func (s *stage) applyNetworkPolicy() {
	s.podsWithPolicy = map[netip.Addr]bool{}
	for _, p := range s.pods {
		for _, ipv4 := range []bool{true, false} {
			s.podsWithPolicy[p.address(ipv4)] = s.faults.Has(stories.Cluster, "policy")
		}
	}
}

// syncNodesAndSlices writes the boot IDs and conditions of Nodes, and the EndpointSlices.
func (s *stage) syncNodesAndSlices() {
	works := s.APIWorks()
	for _, n := range s.members {
		heard := s.faults.HasKubelet(n.name)
		if heard || !works {
			s.kubeletSeenAt[n.name] = time.Now()
		}
		if heard && works && !s.bootReported[n.name] {
			bootID := fmt.Sprintf(`status: {nodeInfo: {bootID: "%d"}}`, time.Now().UnixMilli())
			s.bootReported[n.name] = s.patch(keyOf("node", n.name), bootID) == nil
		}
		givenUp := !heard && (s.notReady[n.name] || time.Since(s.kubeletSeenAt[n.name]) > nodeMonitorGrace)
		if !works || givenUp == s.notReady[n.name] {
			continue
		}
		status := corev1.ConditionTrue
		if givenUp {
			status = corev1.ConditionUnknown
		}
		if s.patch(keyOf("node", n.name), fmt.Sprintf(`status: {conditions: [{type: Ready, status: "%s"}]}`, status)) == nil {
			s.notReady[n.name] = givenUp
		}
	}
	if works {
		s.syncEndpointSlices()
	}
}

func (s *stage) syncEndpointSlices() {
	deleted := maps.Clone(s.sliceInputs)
	for _, service := range s.Services() {
		delete(deleted, service.Name)
		var endpoints []storyPod
		for _, p := range s.pods {
			if p.Service == service.Name {
				p.Unready = p.Unready || s.notReady[p.Node]
				endpoints = append(endpoints, p)
			}
		}
		if source := fmt.Sprint(service.UID, service.Generation, endpoints); source != s.sliceInputs[service.Name] {
			s.sliceInputs[service.Name] = source
			mustSucceed(s.putSlices(service, endpoints))
		}
	}
	for name := range deleted {
		delete(s.sliceInputs, name)
		for _, family := range []string{"-ipv4", "-ipv6"} {
			_, _ = s.store.delete(keyOf("endpointslice", name+family), nil) // the Service may have had one family
		}
	}
}

func (s *stage) SourceOf(pod stories.Pod, ipv4 bool) (netip.Addr, error) {
	n := must(s.nodeNamed(pod.Node))
	addr := s.pods[slices.IndexFunc(s.pods, func(p storyPod) bool { return p.Name == pod.Name })].address(ipv4)
	for _, egress := range n.kernel.table.State().Egress {
		if egress.Pod != addr || !n.isLocal(egress.VIP) {
			continue
		}
		var entries []*node
		s.locked(func() { entries = s.entryNodes(egress.VIP) })
		if !slices.Equal(entries, []*node{n}) {
			return egress.VIP, fmt.Errorf("replies to %v do not all come to %s", egress.VIP, n.name)
		}
		return egress.VIP, nil
	}
	return n.sourceIP(addr), nil
}
