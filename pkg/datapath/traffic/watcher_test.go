package traffic

import (
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// reportedWithin leaves the kernel's estimator and the API server their part of the 30 s that the manual promises.
const reportedWithin = 20 * time.Second

func expectReport(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: the report is %q, want %q", what, got, want)
	}
}

func inBothFamilies(test func(*fakeKernel)) {
	test(newFakeKernel(web))
	test(newFakeKernel(model.Frontend{Addr: netip.MustParseAddr("2001:db8::1"), Port: 80, Proto: model.TCP}))
}

func TestUnansweredConnectionsAreReportedUntilTheyEnd(t *testing.T) {
	sound := []exchange{request, keptOpen}
	for name, fault := range map[string][]exchange{
		"refused": {refused}, "dropped": {dropped}, "rejected by ICMP": {rejected}, "without a route": {unroutable},
		"dropped beside an old connection": {dropped, oldStream}, "with lost replies": {replyIsLost, replyIsLost},
	} {
		t.Run(name, func(t *testing.T) {
			inBothFamilies(func(k *fakeKernel) {
				k.play(time.Minute, sound, sound)
				expectReport(t, "a short fault", k.play(3*window, fault, fault), "")
				expectReport(t, "all backends", k.play(reportedWithin-3*window, fault, fault), "all")
				expectReport(t, "the first answer", k.play(window, sound), "")
				expectReport(t, "one backend", k.play(reportedWithin, fault, sound), "[10.0.0.1]")
				expectReport(t, "no more clients", k.play(forgetAfter+window), "")
			})
		})
	}
}

func TestHarmlessTrafficIsNeverReported(t *testing.T) {
	for name, traffic := range map[string][]exchange{
		"requests": {request}, "idle connections": {keptOpen}, "an old connection": {oldStream},
		"a SYN scan of a closed port": {synScan}, "an ACK scan": {ackScan},
		"spoofed SYNs": {spoofed, spoofed}, "spoofed SYNs beside an old connection": {spoofed, oldStream},
		"a policy that admits few clients": {dropped, dropped, dropped, request},
	} {
		inBothFamilies(func(k *fakeKernel) {
			for range 20 {
				expectReport(t, name, k.play(window, traffic, traffic), "")
			}
		})
	}
}

func TestEachKindOfPortHasItsOwnEvidence(t *testing.T) {
	udp := model.Frontend{Addr: web.Addr, Port: 53, Proto: model.UDP}
	for name, test := range map[string]struct {
		frontend model.Frontend
		exchange exchange
		want     string
	}{
		"one-way UDP":             {udp, dropped, ""},
		"UDP with replies":        {udp, request, ""},
		"UDP to a closed port":    {udp, rejected, "all"},
		"closed ports of a range": {web.Range(), refused, ""},
		"a silent range":          {web.Range(), dropped, "all"},
	} {
		traffic := []exchange{test.exchange}
		expectReport(t, name, newFakeKernel(test.frontend).play(reportedWithin, traffic, traffic), test.want)
	}
}

func TestOnlyThePodsNodeJudgesTunnelledConnections(t *testing.T) {
	holder := newFakeKernel(web.Outside())
	holder.backend(0).Forwarding = model.Tunnel
	expectReport(t, "the holder", holder.play(time.Minute, []exchange{dropped}), "")
	podsNode := newFakeKernel(web.Decap())
	podsNode.port.Held = false
	expectReport(t, "the pod's node", podsNode.play(reportedWithin, []exchange{dropped}), "[10.0.0.1]")
}

func TestAReportEndsWithItsBackendOrItsVIP(t *testing.T) {
	for name, change := range map[string]func(*fakeKernel){
		"the backend drains": func(k *fakeKernel) { k.backend(0).Weight = 0 },
		"the VIP moves":      func(k *fakeKernel) { k.port.Held = false },
	} {
		k := newFakeKernel(web)
		expectReport(t, "before "+name, k.play(reportedWithin, []exchange{refused}), "[10.0.0.1]")
		change(k)
		expectReport(t, name, k.play(window), "")
	}
}

func TestAFullConntrackTableIsReportedWhileItDrops(t *testing.T) {
	k := newFakeKernel(web)
	k.fill = 100
	expectReport(t, "without drops", k.play(time.Minute), "")
	for range reportedWithin / window {
		k.losses++
		k.play(window)
	}
	expectReport(t, "with drops", k.play(window), "conntrack")
	k.fill = 50
	expectReport(t, "with room", k.play(window), "")
}

func TestAnIdleNodeListsNoVirtualServices(t *testing.T) {
	k := newFakeKernel(web)
	k.play(window, []exchange{request})
	k.play(time.Hour)
	if k.opened != 1 {
		t.Errorf("IPVS was read %d times, want once", k.opened)
	}
}

func TestASYNThatWasNotRepeatedYetEndsNoReportOfLostReplies(t *testing.T) {
	k := newFakeKernel(web)
	k.play(reportedWithin, []exchange{replyIsLost, replyIsLost})
	expectReport(t, "a single SYN", k.play(window, []exchange{spoofed}), "[10.0.0.1]")
}

func TestConnectionsThatTheNodeItselfRejectsAreReportedWithoutConntrackEntries(t *testing.T) {
	inBothFamilies(func(k *fakeKernel) {
		local := exchange{in: []uint64{20}, out: []uint64{48}, active: true}
		if k.port.frontend().Addr.Is6() {
			local.out = []uint64{68}
		}
		k.play(time.Minute, []exchange{request})
		expectReport(t, "a policy for a pod of this node", k.play(reportedWithin, []exchange{local}), "[10.0.0.1]")
	})
}

func TestAnOldUDPFlowNeitherHidesADeadServerNorRaisesAnAlarm(t *testing.T) {
	k := newFakeKernel(model.Frontend{Addr: web.Addr, Port: 53, Proto: model.UDP})
	k.play(window, []exchange{request})
	expectReport(t, "ignored datagrams beside a living flow", k.play(time.Minute, []exchange{oldStream, dropped}), "")
	expectReport(t, "a dead server", k.play(reportedWithin, []exchange{rejected}), "[10.0.0.1]")
}

func TestTheBareACKsOfADownloadAreNoScan(t *testing.T) {
	download := exchange{in: make([]uint64, 100), out: []uint64{1400}, isOld: true}
	expectReport(t, "dropped SYNs", newFakeKernel(web).play(reportedWithin, []exchange{download, dropped}), "[10.0.0.1]")
}
