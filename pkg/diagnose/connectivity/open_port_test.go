package connectivity

import (
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

var realClient = netip.MustParseAddr("198.51.100.7")

// listening parses sockets such as 0.0.0.0:80 and [::]:53/udp.
func listening(sockets string) (all Listeners) {
	for socket := range strings.FieldsSeq(sockets) {
		text, isUDP := strings.CutSuffix(socket, "/udp")
		at := netip.MustParseAddrPort(text)
		all = append(all, model.Listener{Addr: at.Addr(), Port: at.Port(), Proto: map[bool]model.Protocol{false: model.TCP, true: model.UDP}[isUDP]})
	}
	return all
}

// floatingHost describes a host of fairlead-lb with a VIP without frontends.
type floatingHost struct {
	vip, sockets string
	isStandby    bool
	// checked is the port of a host check. The firewall closes the port closed, and a client retries the port tried.
	checked, closed, tried uint16
	outcome                Outcome // of this host's connections to the checked port
	refused                uint16
	served                 []netip.Addr // the clients that have completed a handshake
}

func (h floatingHost) test() Result {
	s := newFixture()
	s.floating()
	s.standby()
	s.target.VIP.Spec.Address = h.vip
	addr := addressOf(s.target.VIP)
	own, from := s.other, realClient.Next()
	if !h.isStandby {
		own, from = s.holder, addr
		s.Findings = map[string]Findings{"n1": {VIPs: map[string]*VIPFindings{testVIP: own}}}
	}

	s.target.Listeners = listening(h.sockets)
	GuessPorts(s.Targets, func(*v1alpha1.VIP) []Port {
		if h.checked == 0 {
			return nil
		}
		return []Port{{h.checked, model.TCP}}
	})

	s.target.Calls = nil
	own.Ports = map[string]*PortFindings{}
	for _, f := range s.target.Frontends {
		call, port := Call{From: from, Outcome: Answered, Tried: 1}, &PortFindings{Listeners: &s.target.Listeners, Served: h.served}
		if uint16(f.Port) == h.checked && h.outcome != NotTried {
			call.Outcome = h.outcome
		}
		if uint16(f.Port) == h.closed {
			port.Firewall = Firewall{Chain: "chain in", Remedy: "open " + portOf(f), Dropped: sampleClients(addr, f)}
		}
		if uint16(f.Port) == h.tried {
			port.DroppedClients = []TracedFlow{{Stage: model.StageDropped, Client: realClient, Retransmitted: true}}
		}
		s.target.Calls = append(s.target.Calls, call)
		own.Ports[portOf(f)] = port
	}
	if h.refused != 0 {
		own.RefusedPorts = []RefusedPort{{Port: h.refused, Client: realClient, Listeners: &s.target.Listeners}}
	}
	return Judge(s.Facts)
}

func TestAFloatingAddressIsTested(t *testing.T) {
	const web, withStats = "[::]:22 [::]:80 [::]:7476/udp", "[::]:80 [::]:8404"
	for name, test := range map[string]struct {
		host         floatingHost
		broken       bool
		begins, says string
	}{
		"all works":                 {floatingHost{sockets: web, checked: 80}, false, "No step is broken", "Tested 80/TCP with"},
		"no server":                 {floatingHost{sockets: "[::]:22 127.0.0.1:25"}, false, "No port of", "was tested"},
		"the file names no port":    {floatingHost{sockets: web}, false, "VIP responds on 80/TCP, but", ":PORT"},
		"the firewall drops all":    {floatingHost{sockets: web, checked: 80, closed: 80}, true, "Broken", "Remedy: Open 80/TCP"},
		"it drops a real client":    {floatingHost{sockets: web, closed: 80, tried: 80}, true, "Broken", "Remedy: Open 80/TCP"},
		"it hides another server":   {floatingHost{sockets: withStats, checked: 80, closed: 8404}, false, "No step is broken", "That is normal"},
		"it hides the only server":  {floatingHost{sockets: web, closed: 80}, false, "No port of", "That is normal"},
		"it hides the checked port": {floatingHost{sockets: withStats, checked: 8404, closed: 8404}, false, "VIP responds on 80/TCP", "That is normal"},
		"a scanner tries the hidden port": {
			floatingHost{sockets: withStats, checked: 80, closed: 8404, tried: 8404}, false, "No step is broken", "remedy:     Only if clients should reach"},
		"the checked port is local": {floatingHost{sockets: "[::]:80 127.0.0.1:8404", checked: 8404, outcome: Refused}, false, "VIP responds", ""},
		"the only server is local": {
			floatingHost{sockets: "127.0.0.1:80", checked: 80, outcome: Refused}, false, "No port of", "listens only on 127.0.0.1"},
		"the server could not bind the VIP": {
			floatingHost{sockets: "192.0.2.1:80", checked: 80, refused: 80, outcome: Refused}, true, "Broken", "ip_nonlocal_bind=1"},
		"the holder refuses the standby": {floatingHost{isStandby: true, sockets: web, checked: 80, outcome: Refused}, true, "Broken", "ip_nonlocal_bind=1"},
		"the server has stopped":         {floatingHost{sockets: "[::]:1194/udp", refused: 80}, true, "Broken", "No program on host n1 listens on port 80/TCP"},
		"a scanner tries a closed port":  {floatingHost{sockets: web, checked: 80, refused: 23}, false, "No step is broken. Warnings: server", ""},
		"the holder drops the standby":   {floatingHost{isStandby: true, sockets: web, checked: 80, outcome: Unreached}, true, "Broken", "OpenPortFails"},
		"the hosts hide the checked port from each other": {
			floatingHost{isStandby: true, sockets: withStats, checked: 8404, closed: 8404, outcome: Unreached}, false, "VIP responds", "That is normal"},
	} {
		for _, test.host.vip = range []string{testVIP, "2001:db8::10"} {
			result := test.host.test()
			text := textOf(t, result)
			says := strings.Contains(text, test.says) || result.Broken && result.Paths[0].firstBroken().Code == test.says
			begins := strings.HasPrefix(text, strings.Replace(test.begins, "VIP", test.host.vip, 1))
			if result.Healthy == test.broken || !begins || !says {
				t.Errorf("%s: want broken=%t, %q and %q in\n%s", name, test.broken, test.begins, test.says, text)
			}
		}
	}
}

func TestOnlyAnotherHostProvesThatTheNetworkDeliversAVIP(t *testing.T) {
	for name, test := range map[string]struct {
		host    floatingHost
		advises bool
	}{
		"the holder":              {floatingHost{}, true},
		"the holder with clients": {floatingHost{served: []netip.Addr{realClient}}, true},
		"a standby":               {floatingHost{isStandby: true}, false},
	} {
		test.host.vip, test.host.sockets, test.host.checked = testVIP, "[::]:80", 80
		result := test.host.test()
		if !result.Healthy || strings.Contains(result.Summary, "on another host") != test.advises {
			t.Errorf("%s: healthy is %t, and the summary is %q", name, result.Healthy, result.Summary)
		}
	}
}

func TestAPortWithOnlyAUDPServerIsTestedWithUDP(t *testing.T) {
	s := newFixture()
	s.floating()
	s.target.Listeners = listening("0.0.0.0:1194/udp")
	_, filter := CutPort(testVIP + ":1194")
	if err := filter.Apply(s.target, nil); err != nil || portOf(s.target.Frontends[0]) != "1194/UDP" {
		t.Errorf("the frontends are %v, and the error is %v", s.target.Frontends, err)
	}

	to := model.Frontend{Addr: addressOf(s.target.VIP), Port: 1194, Proto: model.TCP}
	if found := s.target.Listeners.whyRefused("n1", to); found.Reason != reason.OpenPortIsUDP {
		t.Errorf("a refused TCP connection has the cause %q", found)
	}
}

func TestANodeFindsThePortsThatRefuseAPersistentClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stopped, scanned, served, hostPort = 80, 23, 443, 8080
		f := &fakeNode{vip: vipWith(), listeners: listening("0.0.0.0:443")}
		f.vip.Spec.Owners = []v1alpha1.Owner{{OpenPorts: true}}
		f.answer = func(target model.Target) error {
			if target.Addr.Port() == hostPort {
				return nil
			}
			return syscall.ECONNREFUSED
		}
		for i, port := range []uint16{stopped, scanned, served, hostPort, stopped, served, hostPort} {
			f.traced = append(f.traced, model.TraceEvent{
				At: time.Now().Add(time.Duration(i) * time.Second), Stage: model.StageArrived, Proto: model.TCP, First: true,
				From: netip.AddrPortFrom(realClient, uint16(40000+i)), To: netip.AddrPortFrom(addressOf(f.vip), port),
			})
		}

		findings, err := f.node().Answer(t.Context(), Question{VIP: testVIP, TraceDrops: true, OpenPorts: map[string][]Port{testVIP: {{served, model.TCP}}}})
		if err != nil {
			t.Fatal(err)
		}
		saw := findings.VIPs[testVIP]
		if len(saw.RefusedPorts) != 1 || saw.RefusedPorts[0].Port != stopped {
			t.Errorf("the refused ports are %v, want only %d", saw.RefusedPorts, stopped)
		}
		if !f.firewallsRead || len(*saw.Ports["443/TCP"].Listeners) != 1 {
			t.Errorf("the open port was not checked: %+v", saw.Ports["443/TCP"])
		}
	})
}
