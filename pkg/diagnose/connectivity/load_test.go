package connectivity

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// largeNode serves many VIPs. It records how much the checks ask of its kernel.
type largeNode struct {
	*fakeNode
	vips      []*v1alpha1.VIP
	plans     map[string]*plan.VIPPlan
	readTakes time.Duration

	reads, mostReads, mostClients, routerProbes int
}

func newLargeNode(vips int, readTakes time.Duration) *largeNode {
	l := &largeNode{fakeNode: &fakeNode{}, plans: map[string]*plan.VIPPlan{}, readTakes: readTakes}
	for i := range vips {
		vip := vipWith(frontend("web", 80, "TCP"))
		vip.Name = netip.AddrFrom4([4]byte{10, 9, byte(i >> 8), byte(i)}).String()
		vip.Spec.Address, vip.Spec.Announce = vip.Name, []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
		vip.Spec.Frontends[0].Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: []string{"192.0.2.20"}}
		l.vips = append(l.vips, vip)
		l.plans[vip.Name] = plan.Node(plan.Snapshot{
			NodeSettings: plan.NodeSettings{Node: "n1"}, VIPs: []*v1alpha1.VIP{vip}, Routed: map[string]bool{vip.Name: true},
		}).VIPPlans[0]
	}
	return l
}

func (l *largeNode) VIPs() []*v1alpha1.VIP                  { return l.vips }
func (l *largeNode) VIPPlan(name string) *plan.VIPPlan      { return l.plans[name] }
func (l *largeNode) Route(*v1alpha1.VIP) ([]string, string) { return []string{"192.0.2.254"}, "" }

func (l *largeNode) read(clients int) {
	l.mu.Lock()
	l.reads++
	l.mostReads, l.mostClients = max(l.mostReads, l.reads), max(l.mostClients, clients)
	l.mu.Unlock()
	time.Sleep(l.readTakes)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reads--
}

func (l *largeNode) CheckFirewalls(_ string, _ *model.VIP, clients map[model.Frontend][]netip.Addr) map[model.Frontend]Firewall {
	for _, addrs := range clients {
		l.read(len(addrs))
	}
	return nil
}

func (l *largeNode) VirtualService(key model.Frontend) (model.VirtualService, error) {
	l.read(0)
	service, _ := l.plans[key.Addr.String()].State.VirtualService(key)
	return service, nil
}

func (l *largeNode) LacksRoute(_ string, _, _ netip.Addr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.routerProbes++
	return false
}

func (l *largeNode) answerOwner(ctx context.Context) (Findings, error) {
	node := l.node()
	node.speaker, node.kernel = l, l
	return node.AnswerOwner(ctx, Question{Callers: model.Map(l.vips, addressOf)})
}

func TestATestOfManyVIPsLeavesTheCPUToTheElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeNode(400, time.Millisecond)
		findings, err := l.answerOwner(t.Context())
		if err != nil || len(findings.VIPs) != 400 {
			t.Fatalf("findings for %d VIPs, error %v", len(findings.VIPs), err)
		}
		if l.mostReads != readsAtOnce {
			t.Errorf("%d checks read the kernel at once, want %d", l.mostReads, readsAtOnce)
		}
		if l.mostClients != 3 {
			t.Errorf("the firewall was evaluated for %d clients of a VIP, want two samples and the VIP itself", l.mostClients)
		}
		// The burst of 100 and 1.5 s at 100 per second allow 250 probes.
		if l.routerProbes < 240 || l.routerProbes > 250 {
			t.Errorf("%d probes of routers, want 250", l.routerProbes)
		}
	})
}

func TestChecksThatHadNoTimeNeitherPassNorFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLargeNode(400, 100*time.Millisecond)
		l.answer = func(model.Target) error { return healthcheck.ErrNoAnswer }
		l.reply = func(model.Target, int) (healthcheck.Reply, error) {
			return healthcheck.Reply{}, healthcheck.ErrNoAnswer
		}
		target := &Target{VIP: l.vips[0], Announcers: []string{"n1"}}
		target.Frontends, _ = Question{}.Frontends(target.VIP)
		test := Test{
			Facts: Facts{Wording: reason.OnHosts, OnBalancer: true, Targets: []*Target{target}}, Connect: true, connector: l.node().connector,
			Ask: func(ctx context.Context, _ []string, _ Question) Replies {
				found, err := l.answerOwner(ctx)
				if !errors.Is(err, errNoTime) {
					t.Errorf("the node answers with error %v, want %v", err, errNoTime)
				}
				return Replies{Findings: map[string]Findings{"n1": found}, Err: err}
			},
		}
		result := test.Run(t.Context())
		text := strings.Join(append(result.Unread, result.Summary), "\n")
		if result.Healthy || result.Broken || strings.Contains(text, "speaker") || !strings.Contains(text, "fairlead-lb test VIP") {
			t.Errorf("healthy is %t, with the text\n%s", result.Healthy, text)
		}
	})
}

func TestOneSlowReplyIsNoLossOfLargePackets(t *testing.T) {
	for stalls, want := range map[int]Symptom{1: "", 2: LargeFails} {
		f := &fakeNode{vip: vipWith(frontend("web", 80, "TCP")), pods: 1}
		f.reply = func(_ model.Target, padding int) (healthcheck.Reply, error) {
			if padding > 0 && stalls > 0 {
				stalls--
				return healthcheck.Reply{}, healthcheck.ErrStalled
			}
			return healthcheck.Reply{Any: true, Status: 200}, nil
		}
		synctest.Test(t, func(t *testing.T) {
			backends := f.test(t, Question{VIP: testVIP}).Ports["80/TCP"].Backends
			if got := model.Map(backends, func(b Backend) Symptom { return b.Symptom }); !slices.Equal(got, []Symptom{want}) {
				t.Errorf("the symptoms are %q, want %q", got, want)
			}
		})
	}
}
