package traffic

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

func expectEvidence(t *testing.T, what string, seen Observation, want Evidence) {
	t.Helper()
	if got := seen.Backends[pod.Addr()]; got != want {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func TestEachConnectionCountsOnce(t *testing.T) {
	web6 := model.Frontend{Addr: netip.MustParseAddr("2001:db8::1"), Port: 80, Proto: model.TCP}
	for name, test := range map[string]struct {
		traffic []exchange
		want    Evidence
	}{
		"requests":                         {[]exchange{request, keptOpen}, Evidence{Answered: 2, SentData: true}},
		"a monitor that resets":            {[]exchange{monitored}, Evidence{Answered: 1}},
		"refused, dropped and unroutable":  {[]exchange{refused, dropped, unroutable}, Evidence{Failed: 3}},
		"refused beside an old connection": {[]exchange{refused, oldStream}, Evidence{Failed: 1, SentData: true}},
		"a policy that admits some":        {[]exchange{rejected, request}, Evidence{Answered: 1, Failed: 1, SentData: true}},
		"a hung backend":                   {[]exchange{abandoned}, Evidence{Answered: 1, Abandoned: 1}},
		"lost replies":                     {[]exchange{replyIsLost, replyIsLost}, Evidence{RepliesLost: true}},
		"lost replies of only one client":  {[]exchange{replyIsLost, replyIsLost, oldStream}, Evidence{SentData: true}},
		"a scanner that repeats its SYNs":  {[]exchange{scanned, scanned}, Evidence{}},
		"spoofed SYNs":                     {[]exchange{spoofed, spoofed}, Evidence{}},
	} {
		for _, k := range []*fakeKernel{newFakeKernel(web), newFakeKernel(web6)} {
			for range 3 {
				expectEvidence(t, name, k.observeInterval(test.traffic...), test.want)
			}
			expectEvidence(t, "after "+name, k.observeInterval(), Evidence{})
		}
	}
}

func TestAConnectionThatIPVSCountsLateHasNotFailed(t *testing.T) {
	k := newFakeKernel(web)
	uncounted, counted := keptOpen, keptOpen
	uncounted.isOld = true
	counted.progress = model.ProgressOther
	expectEvidence(t, "in conntrack", k.observeInterval(keptOpen, uncounted), Evidence{Answered: 2})
	expectEvidence(t, "in the counters", k.observeInterval(counted), Evidence{})
	expectEvidence(t, "the next one", k.observeInterval(refused), Evidence{Failed: 1})
}

func TestASourcePortThatIsUsedAgainHasNotFailed(t *testing.T) {
	k := newFakeKernel(web)
	k.observeInterval(monitored)
	k.count(pod, monitored)
	k.entries[1].Client = k.entries[0].Client
	k.entries = k.entries[1:]
	expectEvidence(t, "the second connection", k.observeInterval(), Evidence{Answered: 1})
}

func TestAClientThatWaitsAndResetsHasGivenUp(t *testing.T) {
	k := newFakeKernel(web)
	k.observeInterval(keptOpen)
	k.entries[0].Ending = model.ClosedByReset
	expectEvidence(t, "the next connection", k.observeInterval(keptOpen), Evidence{Answered: 1, Abandoned: 1})
}

func TestAPartOfConntrackProvesOnlyManyFailures(t *testing.T) {
	k := newFakeKernel(web)
	k.conntrackTooLarge, k.fill = true, 10*sampledEntries
	unsampled := keptOpen
	unsampled.progress = model.ProgressOther
	expectEvidence(t, "few connections", k.observeInterval(unsampled, unsampled), Evidence{})
	expectEvidence(t, "only resets", k.observeInterval(refused), Evidence{Failed: 1})
	many := slices.Repeat([]exchange{refused, oldStream}, 200)
	expectEvidence(t, "many connections", k.observeInterval(many...), Evidence{Failed: 10, SentData: true})
}

func TestOldCountersAreNoFailures(t *testing.T) {
	k := newFakeKernel(web)
	k.packets = 1000
	k.backends[pod] = ipvs.BackendCounters{Counters: ipvs.Counters{Connections: 100, PacketsIn: 1000}}
	expectEvidence(t, "after a restart", k.observeInterval(), Evidence{})
}

func TestEachKindOfPortHasItsOwnEvidence(t *testing.T) {
	udp := model.Frontend{Addr: web.Addr, Port: 53, Proto: model.UDP}
	for name, test := range map[string]struct {
		frontend model.Frontend
		exchange exchange
		want     Evidence
	}{
		"one-way UDP":             {udp, dropped, Evidence{}},
		"UDP with replies":        {udp, request, Evidence{Answered: 1}},
		"UDP to a closed port":    {udp, rejected, Evidence{Failed: 1}},
		"closed ports of a range": {web.Range(), refused, Evidence{}},
		"a silent range":          {web.Range(), dropped, Evidence{Failed: 1}},
	} {
		expectEvidence(t, name, newFakeKernel(test.frontend).observeInterval(test.exchange), test.want)
	}
}

func TestAnOldUDPFlowNeitherHidesADeadServerNorFails(t *testing.T) {
	k := newFakeKernel(model.Frontend{Addr: web.Addr, Port: 53, Proto: model.UDP})
	k.observeInterval(request)
	expectEvidence(t, "ignored datagrams beside a living flow", k.observeInterval(oldStream, dropped), Evidence{Answered: 1})
	expectEvidence(t, "a dead server", k.observeInterval(rejected), Evidence{Failed: 1})
}

func TestOnlyANodeThatSeesTheAnswersCountsFailures(t *testing.T) {
	for name, change := range map[string]func(*fakeKernel){
		"a tunnel":           func(k *fakeKernel) { k.backend(0).Forwarding = model.Tunnel },
		"a draining backend": func(k *fakeKernel) { k.backend(0).Weight = 0 },
		"a failed check":     func(k *fakeKernel) { k.port.Down = []netip.AddrPort{pod} },
		"a standby":          func(k *fakeKernel) { k.port.Held = false },
	} {
		k := newFakeKernel(web)
		change(k)
		expectEvidence(t, name, k.observeInterval(dropped), Evidence{})
	}
	podsNode := newFakeKernel(web.Decap())
	podsNode.port.Held = false
	expectEvidence(t, "the end of a tunnel", podsNode.observeInterval(dropped), Evidence{Failed: 1})
}

func TestAClientThatResetsItsConnectionDoesNotFail(t *testing.T) {
	k := newFakeKernel(web)
	k.observeInterval(monitored, refused)
	outsider := netip.MustParseAddrPort("198.51.100.7:4000")
	for _, client := range []netip.AddrPort{k.entries[0].Client, outsider} {
		k.unestablished = append(k.unestablished, ipvs.Connection{Client: client, To: web, Backend: pod.Addr()})
	}
	if clients, err := k.watcher.FailingClients(); err != nil || !slices.Equal(clients[web], []netip.Addr{outsider.Addr()}) {
		t.Errorf("got %v and error %v, want only %v", clients, err, outsider.Addr())
	}
}

func TestAFullConntrackTableIsReportedWhileItDrops(t *testing.T) {
	k := newFakeKernel(web)
	isReported := func(fill int, drops uint64) bool {
		k.fill = fill
		for range 5 {
			k.losses += drops
			k.observeInterval()
		}
		return k.observeInterval().ConntrackFull && !k.watcher.IsIdle()
	}
	got := [3]bool{isReported(conntrackLimit, 0), isReported(conntrackLimit, 1), isReported(conntrackLimit/2, 1)}
	if got != [3]bool{false, true, false} {
		t.Errorf("reports without drops, with drops and with room: %v", got)
	}
}

func TestANodeIsIdleUntilAPacketComes(t *testing.T) {
	k := newFakeKernel(web)
	k.observeInterval(request)
	before := k.watcher.IsIdle()
	k.count(pod, request)
	if after := k.watcher.IsIdle(); !before || after {
		t.Errorf("idle before the packet: %t, and after it: %t", before, after)
	}
}
