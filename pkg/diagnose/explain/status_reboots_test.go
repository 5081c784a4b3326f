package explain

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/model"
)

// drain cordons a node, whose speaker then reports the given blockers.
func (f *Facts) drain(name string, blockers *leasefmt.RebootBlockers) {
	for _, node := range f.Nodes {
		node.Spec.Unschedulable = node.Spec.Unschedulable || node.Name == name
	}
	f.changeHeartbeats(func(i *leasefmt.Info) { i.RebootBlockers = blockers }, name)
}

func (f *Facts) ageHeartbeat(name string, age time.Duration) {
	heartbeat := f.Heartbeats[name]
	heartbeat.Renewed, heartbeat.Lifetime = timeAgo(age), 30*time.Second
	f.Heartbeats[name] = heartbeat
}

func deselectAllNodes(in *Installation) {
	in.DaemonSets[0].Spec.Template.Spec.NodeSelector = map[string]string{"role": "edge"}
}

// In each case n1 is cordoned, and its speaker has reported no blocker.
var rebootCases = map[string]struct {
	change             func(*Facts, *Installation)
	mayReboot, healthy bool
	text               string
}{
	"nothing depends on the node": {func(*Facts, *Installation) {}, true, true, "1 of 1 nodes that are cordoned or in maintenance may reboot"},
	"it finishes many VIPs": {func(f *Facts, _ *Installation) {
		f.drain("n1", &leasefmt.RebootBlockers{Finishing: 5000, Until: now.Add(time.Minute)})
	}, false, true, "n1: Do not reboot yet. The node finishes the connections of 5000 VIPs, until 12:01:00 UTC"},
	"it finishes connections without a cordon": {func(f *Facts, _ *Installation) {
		f.drain("n1", &leasefmt.RebootBlockers{Finishing: 1, Until: now.Add(time.Minute)})
		f.Nodes[0].Spec.Unschedulable = false
	}, false, true, "no node is cordoned or in maintenance\n  note: n1: Do not reboot yet"},
	"a Lease is newer than the report": {func(f *Facts, _ *Installation) {
		f.Nodes[0].Labels[v1alpha1.LabelMaintenance] = ""
		f.HolderLeases["192.0.2.10"] = leasefmt.Holding{Holder: f.Heartbeats["n1"].Identity}
		f.VIPs[0].Status.Node = "n1"
	}, false, true, "is in maintenance, but still holds 1 VIP. If this lasts, run: kubectl fairlead why 192.0.2.10"},
	"the speaker has not seen the cordon": {func(f *Facts, _ *Installation) { f.drain("n1", nil) }, false, true, "has not reported"},
	"the speaker has missed a renewal":    {func(f *Facts, _ *Installation) { f.ageHeartbeat("n1", 20*time.Second) }, false, true, "not responding"},
	"the speaker is down":                 {func(f *Facts, _ *Installation) { f.ageHeartbeat("n1", time.Hour) }, false, false, "not responding"},
	"the speaker is inactive": {func(f *Facts, _ *Installation) {
		f.ageHeartbeat("n1", time.Hour)
		f.changeHeartbeats(func(i *leasefmt.Info) { i.Inactive = true }, "n1")
	}, true, true, "1 of 1 nodes"},
	"the pod of an inactive speaker is not ready": {func(f *Facts, in *Installation) {
		f.changeHeartbeats(func(i *leasefmt.Info) { i.Inactive = true }, "n1")
		in.Pods = speakerPod("n1", corev1.ContainerState{})
	}, false, false, "not ready"},
	"a permission is missing": {func(f *Facts, _ *Installation) { f.Unread = []string{"pods is forbidden"} }, false, false, "Reboots          unknown"},
	"the node needs no speaker": {func(f *Facts, in *Installation) {
		delete(f.Heartbeats, "n1")
		deselectAllNodes(in)
	}, true, true, "1 of 1 nodes"},
	"the node has just lost its speaker": {func(f *Facts, in *Installation) {
		f.ageHeartbeat("n1", time.Minute)
		deselectAllNodes(in)
	}, false, true, "not responding"},
	"Fairlead runs in another namespace": {func(f *Facts, in *Installation) {
		clear(f.Heartbeats)
		in.DaemonSets = in.DaemonSets[:0]
	}, false, false, "Cannot tell whether the node may reboot"},
}

func TestStatusSaysWhetherANodeMayReboot(t *testing.T) {
	for name, test := range rebootCases {
		facts, in := healthyCluster(4)
		facts.drain("n1", &leasefmt.RebootBlockers{})
		test.change(&facts, &in)

		status := NewStatus(facts, in)
		text := statusText(t, status, true)
		if len(status.Reboots) != 1 || status.Reboots[0].MayReboot != test.mayReboot {
			t.Errorf("%s: the reboots are %+v, want n1 with mayReboot %t", name, status.Reboots, test.mayReboot)
		}
		if status.Healthy != test.healthy || !strings.Contains(text, test.text) {
			t.Errorf("%s: want healthy %t and %q in\n%s", name, test.healthy, test.text, text)
		}
	}
}

func TestTheRebootsOfAThousandNodesFitOnAScreen(t *testing.T) {
	facts, in := healthyCluster(1000)
	if text, err := json.Marshal(NewStatus(facts, in)); err != nil || !strings.Contains(string(text), `"reboots":[]`) {
		t.Errorf("without a cordon the JSON is %s, error %v", text, err)
	}

	for i := range 1000 {
		facts.drain(fmt.Sprint("n", i+1), &leasefmt.RebootBlockers{Held: 1})
	}
	status := NewStatus(facts, in)
	if lines := strings.Count(statusText(t, status, false), "\n"); len(status.Reboots) != 1000 || lines > 24 {
		t.Errorf("status has %d reboots and %d lines", len(status.Reboots), lines)
	}
}

func TestWhyNamesAnOldHolderThatCannotListAllItsVIPs(t *testing.T) {
	const line = "n3 may still serve TCP connections from before the move, until 12:04:00 UTC"
	listing := func(vip string) []model.KeptVIP {
		return []model.KeptVIP{{VIP: netip.MustParseAddr(vip), Until: timeAgo(-time.Minute)}}
	}
	for name, test := range map[string]struct {
		report   model.HandoverReport
		movedAgo time.Duration
		isNamed  bool
	}{
		"the list ends before the VIP": {model.HandoverReport{Keeping: listing("192.0.2.9"), Truncated: true}, time.Minute, true},
		"the list ends after the VIP":  {model.HandoverReport{Keeping: listing("192.0.2.11"), Truncated: true}, time.Minute, false},
		"the list is complete":         {model.HandoverReport{Keeping: listing("192.0.2.9")}, time.Minute, false},
		"the other list is truncated":  {model.HandoverReport{Keeping: listing("192.0.2.9"), Passing: make([]netip.Addr, 2), Truncated: true}, time.Minute, false},
		"the VIP moved long ago":       {model.HandoverReport{Keeping: listing("192.0.2.9"), Truncated: true}, time.Hour, false},
	} {
		facts := testFacts()
		facts.changeHeartbeats(func(i *leasefmt.Info) { i.Handovers = test.report }, "n2", "n3")
		facts.HolderLeases["192.0.2.10"] = leasefmt.Holding{Holder: facts.Heartbeats["n2"].Identity, Since: timeAgo(test.movedAgo), Previous: "n4"}

		text := answerText(t, New(facts).ExplainFor(facts.VIPs[0], webService()))
		if strings.Contains(text, line) != test.isNamed || strings.Contains(text, "n2 may still") {
			t.Errorf("%s: want the old holder n3 to be named (%t) in\n%s", name, test.isNamed, text)
		}
	}
}
