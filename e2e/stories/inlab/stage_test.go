package inlab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/e2e/stories"
)

// stage plays a story in the lab in which the test runs.
type stage struct {
	lab   *scenario.Scenario
	t     *testing.T
	ctx   context.Context
	story stories.Story
	pods  map[string]stories.Pod
	// servers ends the server of each node, for backends of the kind Nodes.
	servers            map[string]context.CancelFunc
	booting            map[string]bool
	members            []string
	nodesToJoin        map[string]*corev1.Node // of the machines that have not joined yet
	routerStarted      bool
	toClient           *json.Encoder
	requestedFrontends []stories.Frontend
	replies            chan stories.Reply

	mu             sync.Mutex
	lastAPIWriteAt time.Time
	etcdFull       bool // etcd shall refuse writes
	services       []*corev1.Service
	holders        map[netip.Addr][]string
}

func newStage(t *testing.T, story stories.Story) *stage {
	s := &stage{
		t: t, story: story, pods: map[string]stories.Pod{}, servers: map[string]context.CancelFunc{}, replies: make(chan stories.Reply, 1<<16),
		lastAPIWriteAt: time.Now(), booting: map[string]bool{}, members: story.Site.NodeNames(), nodesToJoin: map[string]*corev1.Node{},
	}
	s.lab, s.ctx = scenario.Connect(t)
	s.setSwitches(nil)
	s.removeLateJoiners()
	if s.hasRelay() {
		must(t, exec.Command("kubectl", "apply", "-k", repoRoot+"/manifests/relay").Run())
	}
	for _, node := range story.Site.NodeNames() {
		must(t, scenario.Until(scenario.WithTimeout(s.ctx, t), func() error { return s.lab.CheckKubeProxy(s.ctx, node) }))
		if len(story.Machines()) <= story.Site.Candidates { // a resting speaker has no heartbeat
			must(t, scenario.Until(scenario.WithTimeout(s.ctx, t), func() error { return s.lab.CheckHeartbeat(s.ctx, node) }))
		}
		s.serveOn(node)
	}
	s.lab.Serve(t, topology.Fabric, listenArgs("a", "b", "c")...)
	s.lab.Serve(t, s.clientHost(), "http:80")
	s.startClient()
	go s.watchAPI()
	go s.watchLink()
	return s
}

func (s *stage) hasRelay() bool {
	text := s.story.String()
	return strings.Contains(text, "proxyProtocol") || strings.Contains(text, "proxy-protocol")
}

func (s *stage) clientHost() string {
	if s.story.Site.BGP() {
		return topology.Far
	}
	return topology.Client
}

func listenArgs(services ...string) (all []string) {
	for _, service := range services {
		port, last := stories.Ports(service)
		for _, port := range []uint16{port, last - 9, last} {
			all = append(all, fmt.Sprint("proxied:", port), fmt.Sprint("udp:", port))
		}
	}
	return all
}

// serveOn starts the server of a node, if the story may need it.
func (s *stage) serveOn(node string) {
	ctx, stop := context.WithCancel(s.ctx)
	s.servers[node] = stop
	if strings.Contains(s.story.String(), " Nodes\n") {
		command := "lab serve --name " + node + " --listen " + strings.Join(listenArgs("a", "b", "c"), " --listen ")
		go s.lab.Exec(ctx, node, cluster.Stdio{}, strings.Fields(command)...)
	}
}

func (s *stage) Layout() stories.Layout {
	l := stories.Layout{
		Pool: [2]string{"10.87.9.112/28", "fd87::9:110/124"}, Gateways: [2]string{"10.87.254.1", "fd87::fe:1"},
		Client: [2]string{"10.87.1.1", "fd87::1:1"}, Server: [2]string{"10.87.255.254", "fd87::ffff"},
		Router: "10.87.254.1", Interface: topology.Interface, Slack: 2 * time.Second,
	}
	site := s.story.Site
	if site.Families == "ipv6" {
		l.Router = l.Gateways[1]
	}
	if site.BGP() {
		l.Pool, l.Client = [2]string{"198.51.100.112/28", "fd51::110/124"}, [2]string{"10.88.0.2", "fd88::2"}
	}
	if site.Networks == 2 {
		l.Pool, l.Client = [2]string{"10.99.9.112/28", "fd99::9:110/124"}, [2]string{"10.99.0.251", "fd99::251"}
		l.Server = [2]string{"10.99.0.254", "fd99::254"}
		l.Gateways, l.Interface = l.Server, topology.DataInterface
	}
	return l
}

func (s *stage) API() dynamic.Interface {
	config, err := s.lab.Kubeconfig()
	must(s.t, err)
	config.QPS = -1
	return dynamic.NewForConfigOrDie(config)
}

// watchAPI writes an object and reads the Services, again and again. It also sets etcd's alarm as soon as etcd has a quorum.
func (s *stage) watchAPI() {
	for alarmed := false; s.ctx.Err() == nil; time.Sleep(300 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(s.ctx, 3*time.Second)
		patch := fmt.Appendf(nil, `{"metadata": {"annotations": {"story": "%d"}}}`, time.Now().UnixNano())
		_, errWrite := s.lab.Core.CoreV1().ServiceAccounts("default").Patch(ctx, "default", types.MergePatchType, patch, metav1.PatchOptions{})
		list, errRead := s.lab.Core.CoreV1().Services("default").List(ctx, metav1.ListOptions{})
		cancel()
		s.mu.Lock()
		if errWrite == nil {
			s.lastAPIWriteAt = time.Now()
		}
		if errRead == nil {
			s.services = nil
			for i := range list.Items {
				s.services = append(s.services, &list.Items[i])
			}
		}
		full := s.etcdFull
		s.mu.Unlock()
		if full != alarmed && s.lab.Fault(s.ctx, choose(full, cluster.FullStore, cluster.FreeStore), "") == nil {
			alarmed = full
		}
	}
}

func choose[T any](first bool, a, b T) T {
	if first {
		return a
	}
	return b
}

func (s *stage) APIWorks() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.lastAPIWriteAt) < 1500*time.Millisecond
}

func (s *stage) Services() []*corev1.Service {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.services
}

// SetPods adds a pod when it is ready, because the lab's pods begin that way. The first call comes after the BGPPeer, so it
// also starts the router.
func (s *stage) SetPods(pods []stories.Pod) error {
	if s.story.Site.BGP() && !s.routerStarted {
		config, err := s.runPlugin("router-config", "--asn", "64513")
		must(s.t, err)
		s.lab.StartRouterForTest(s.t, topology.Router, "ip router-id 10.87.254.1\n"+config) // the router may have no IPv4 address
		s.routerStarted = true
	}
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute) // a slow store takes seconds for each pod
	defer cancel()
	for _, p := range pods {
		var err error
		switch old, exists := s.pods[p.Name]; {
		case !exists && (p.Unready || p.Terminating):
			continue
		case !exists:
			_, err = s.lab.AddPod(ctx, cluster.Pod{Name: p.Name, Node: p.Node, Labels: map[string]string{"app": p.Service}, Listen: listenArgs(p.Service)})
		case p.Terminating != old.Terminating:
			err = errors.Join(s.lab.TerminatePod(ctx, p.Name), s.lab.SetPodReady(ctx, p.Name, !p.Unready))
		case p.Unready != old.Unready:
			err = s.lab.SetPodReady(ctx, p.Name, !p.Unready)
		}
		if err != nil {
			return err
		}
		s.pods[p.Name] = p
	}
	for name, p := range s.pods {
		if slices.Contains(pods, p) {
			continue
		}
		if err := s.lab.DeletePod(ctx, name); err != nil {
			return err
		}
		delete(s.pods, name)
	}
	return nil
}

func (s *stage) startClient() {
	self, err := os.Executable()
	must(s.t, err)
	input, toClient := io.Pipe()
	fromClient, output := io.Pipe()
	s.toClient = json.NewEncoder(toClient)
	own := s.Layout().Client
	go func() {
		output.CloseWithError(s.lab.Exec(s.ctx, s.clientHost(), cluster.Stdio{In: input, Out: output}, self, "-client", own[0]+" "+own[1]))
	}()
	go func() {
		defer close(s.replies)
		for decoder := json.NewDecoder(fromClient); ; {
			var reply stories.Reply
			if decoder.Decode(&reply) != nil {
				return
			}
			s.replies <- reply
		}
	}()
}

func (s *stage) Ask(frontends []stories.Frontend) (replies []stories.Reply) {
	slices.SortFunc(frontends, func(a, b stories.Frontend) int { return strings.Compare(a.String(), b.String()) })
	if !slices.Equal(frontends, s.requestedFrontends) {
		must(s.t, s.toClient.Encode(frontends))
		s.requestedFrontends = frontends
	}
	for end := time.After(100 * time.Millisecond); ; {
		select {
		case reply, runs := <-s.replies:
			if !runs {
				s.t.Fatal("the client has ended")
			}
			replies = append(replies, reply)
		case <-end:
			return replies
		}
	}
}

func (s *stage) SourceOf(pod stories.Pod, ipv4 bool) (netip.Addr, error) {
	to := net.JoinHostPort(s.Layout().Client[choose(ipv4, 0, 1)], "80")
	answer, err := s.lab.Output(s.ctx, pod.Name, "curl", "--silent", "--show-error", "--noproxy", "*", "--max-time", "5", "http://"+to)
	if err != nil {
		return netip.Addr{}, err
	}
	return netip.ParseAddr(strings.Fields(answer)[1])
}

func (s *stage) runPlugin(args ...string) (string, error) {
	out, err := exec.CommandContext(s.ctx, repoRoot+"/bin/kubectl-fairlead", append(args, "--request-timeout=3s")...).Output()
	return string(out), err
}

func (s *stage) Status() bool {
	_, err := s.runPlugin("status")
	return err == nil
}

func (s *stage) Why(addr netip.Addr) string {
	out, _ := s.runPlugin("why", addr.String()) // it fails for a VIP with a problem
	summary, _, _ := strings.Cut(out, "\n")
	return summary
}

// Kernel leaves out the sets whose elements time out, because packets fill them.
func (s *stage) Kernel(node string) []string {
	out, err := s.lab.Output(s.ctx, node, "sh", "-c", `nft -j list table inet fairlead; echo; ipvsadm -Sn
		ip -o address show scope global | awk '{print $2, $4}'; ip -6 neighbour show proxy; ip rule; ip -6 rule`)
	must(s.t, err)
	table, rest, _ := strings.Cut(out, "\n")
	var listing struct {
		Nftables []map[string]struct {
			Name  string
			Flags json.RawMessage
			Elem  []json.RawMessage
		}
	}
	lines := strings.Split(rest, "\n")
	if strings.HasPrefix(table, "{") {
		must(s.t, json.Unmarshal([]byte(table), &listing))
	}
	for _, entry := range listing.Nftables {
		for _, set := range entry {
			for _, element := range choose(strings.Contains(string(set.Flags), "timeout"), nil, set.Elem) {
				lines = append(lines, set.Name+" "+string(element))
			}
		}
	}
	return lines
}
