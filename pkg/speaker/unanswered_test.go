package speaker

import (
	"net/netip"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// judgeUnanswered returns the verdict on a Service after holder n1 has written the status. Service web has port 80.
func judgeUnanswered(s *Speaker, speakers election.PeerStatuses, service string) reason.Finding {
	vip := &v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Address: vip4.String(), Frontends: []v1alpha1.Frontend{
		{Port: 80, Protocol: "TCP", Service: v1alpha1.ServiceReference{Name: "web"}},
		{Port: 25, Protocol: "TCP", Service: v1alpha1.ServiceReference{Name: "mail"}},
	}}}
	s.table.begin([]*v1alpha1.VIP{vip})
	s.collectUnanswered(speakers).fill(&s.table)
	r := s.table.rows[0]
	r.reports = true
	r.verdict = reason.Announced.For("n1", "eth0")
	r.vipPlan = &plan.VIPPlan{}
	vip.Status.Node = "n1"
	vip.Status.Conditions = []metav1.Condition{{Type: v1alpha1.VIPForwarded, Message: r.status("n1").Remarks.String()}}
	return reason.Judge(vip, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Name: service}})
}

func TestUnansweredConnectionsOfLivingNodesReachOnlyTheirService(t *testing.T) {
	total := model.Unanswered{VIP: vip4, Port: 80, Proto: model.TCP}
	partial := total
	partial.Backends = []netip.Addr{netip.MustParseAddr("10.244.2.2")}
	other := &Speaker{}
	other.unanswered.Store(&[]model.Unanswered{partial})
	heartbeat := &election.Info{Unanswered: other.publishedUnanswered()}
	living := election.PeerStatuses{{Node: "n2", Heartbeat: heartbeat, Alive: true}}
	s := &Speaker{config: Config{Node: "n1"}}

	if found := judgeUnanswered(s, living, "web"); !strings.Contains(found.String(), "backend 10.244.2.2, seen on node n2") {
		t.Errorf("a backend on another node: %q", found)
	}
	if found := judgeUnanswered(s, living, "mail"); found.Found() {
		t.Errorf("another Service of the VIP: %q", found)
	}
	if found := judgeUnanswered(s, election.PeerStatuses{{Node: "n2", Heartbeat: heartbeat}}, "web"); found.Found() {
		t.Errorf("after the death of that node: %q", found)
	}
	s.unanswered.Store(&[]model.Unanswered{total})
	found := judgeUnanswered(s, living, "web")
	const onHosts = "connections to port 80/TCP arrive, and none is answered: seen on host n1; fairlead-lb test 10.87.2.10 looks for the cause"
	if found.Reason != reason.ClientsUnanswered || reason.ForHosts(found.String()) != onHosts {
		t.Errorf("all backends: %q", found)
	}
}
