package connections

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// The backends are the servers n3 and n4, unless a mode names others.
var standaloneModes = []mode{
	{name: "masquerade", forwarding: masquerade},
	{name: "direct", forwarding: direct},
	{name: "tunnel", forwarding: tunnel},
	{name: "affinity", forwarding: masquerade, frontend: "affinitySeconds: 600"},
	{name: "own-servers", forwarding: direct, backends: "kind: Nodes"},
	{name: "port-range", forwarding: masquerade, portRange: true},
}

func TestStandalone(t *testing.T) {
	s := standaloneSite(t)
	s.play([]operation{
		{"standby restarted", func(*run) { s.restart(s.standby) }},
		{"holder killed", s.killHolder},
		{"holder restarted", func(*run) { s.restart(s.holder) }},
		{"VIP added", s.edit(lbFile{anotherVIP: true}, unused())},
		{"frontends edited", s.edit(lbFile{guarded: true}, unused())},
		{"weight set to 0", s.edit(lbFile{zeroWeight: true}, unused("n3"), flowsLeave)},
		{"backend removed", s.edit(lbFile{withoutN3: true}, unused("n3"), flowsLeave)},
	})
}

// standalone has fairlead-lb on n1 and n2.
type standalone struct {
	*run
	balancers       map[string]*scenario.Balancer
	holder, standby string
}

const lbPath = "/run/lb.yaml"

// dsrServer lets a server accept packets for the VIPs with Direct and Tunnel.
const dsrServer = `sysctl -qw net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.tunl0.rp_filter=0
ip link set tunl0 up; ip link set ip6tnl0 up
ip address add %s dev lo; ip address add %s dev lo; ip address add %s dev tunl0; ip address add %s dev lo`

func standaloneSite(t *testing.T) *standalone {
	s := &standalone{run: newRun(t, "client", "10.87.100.", "fd87::100:", standaloneModes), balancers: map[string]*scenario.Balancer{}}
	s.restore, s.failoverTimeout = s.findHolder, lbyaml.DefaultFailoverTimeout
	for _, host := range []string{"n1", "n2", "n3", "n4"} {
		s.serve(host)
	}
	routed, tunneled := s.mode("direct").addresses, s.mode("tunnel").addresses
	for _, host := range []string{"n3", "n4"} {
		s.shell(host, fmt.Sprintf(dsrServer, routed[0], routed[1], tunneled[0], tunneled[1]))
	}
	s.start("n1")
	s.start("n2")
	return s
}

// start starts fairlead-lb on a host, and waits until it is ready.
func (s *standalone) start(host string) {
	s.t.Helper()
	s.balancers[host] = s.StartBalancerForTest(s.root, host, lbPath, lbFile{}.text(s.modes))
	s.shell(host, "curl -sf --retry 180 --retry-delay 1 --retry-all-errors http://localhost:7474/readyz")
}

// findHolder waits until exactly one host has the first VIP.
func (s *standalone) findHolder() {
	s.t.Helper()
	vip := s.modes[0].addresses[0]
	s.until(func() error {
		onN1, onN2 := scenario.ContainsAddress(s.shell("n1", "ip -o address"), vip), scenario.ContainsAddress(s.shell("n2", "ip -o address"), vip)
		if onN1 == onN2 {
			return fmt.Errorf("both hosts or none have %s", vip)
		}
		s.holder, s.standby = "n1", "n2"
		if onN2 {
			s.holder, s.standby = "n2", "n1"
		}
		return nil
	})
}

func (s *standalone) restart(host string) {
	s.must(s.balancers[host].Terminate(s.ctx, syscall.SIGTERM))
	s.check("fairlead-lb on " + host + " has stopped")
	s.start(host)
	s.check("it runs again")
}

func (s *standalone) killHolder(*run) {
	s.must(s.balancers[s.holder].Terminate(s.ctx, syscall.SIGKILL))
	s.start(s.holder)
	s.check("fairlead-lb on the holder is killed, and starts at once")
}

// edit returns an operation that reloads another file on both hosts, and then the first file.
func (s *standalone) edit(file lbFile, applied func(outcome) error, exceptions ...exception) func(*run) {
	reload := func(file lbFile) {
		for _, host := range []string{"n2", "n1"} {
			var stderr strings.Builder
			stdio := cluster.Stdio{In: strings.NewReader(file.text(s.modes)), Err: &stderr}
			if err := s.Exec(s.ctx, host, stdio, "sh", "-ec", "cat >$0.new; mv $0.new $0; fairlead-lb --config $0 reload", lbPath); err != nil {
				s.t.Fatalf("reload on %s: %v: %s", host, err, &stderr)
			}
		}
	}
	return func(*run) {
		reload(file)
		s.checkUntil("the file is edited", applied, exceptions...)
		reload(lbFile{})
		s.check("the edit is undone")
	}
}

// lbFile is an lb.yaml with some edits.
type lbFile struct{ anotherVIP, guarded, zeroWeight, withoutN3 bool }

func (f lbFile) text(modes []*mode) string {
	text := "hosts: ['10.87.0.1,fd87::1', '10.87.0.2,fd87::2']\nvips:\n"
	if f.anotherVIP {
		text += "- {address: 10.87.100.100, frontends: [{port: 9100, endPort: 9200, backends: {addresses: [10.87.0.3]}}]}\n"
	}
	for _, m := range modes {
		for i, family := range []struct{ hosts, clients string }{{"10.87.0.", "10.0.0.0/8"}, {"fd87::", "fd00::/8"}} {
			frontend := f.frontend(m, family.hosts, family.clients)
			text += fmt.Sprintf("- {address: '%s', priorities: {'%s1': 150}, frontends: [{%s}, {%[3]s, protocol: UDP}]}\n",
				m.addresses[i], family.hosts, frontend)
		}
	}
	return text
}

// frontend returns the fields of a frontend. The addresses of the hosts begin with prefix.
func (f lbFile) frontend(m *mode, prefix, clients string) string {
	n3, n4 := "'"+prefix+"3'", "'"+prefix+"4'"
	servers, port := "addresses: ["+n3+", "+n4+"]", "port: 9000"
	if f.withoutN3 {
		servers = "addresses: [" + n4 + "]"
	}
	if f.zeroWeight {
		servers += ", weights: {" + n3 + ": 0}"
	}
	if m.portRange {
		port = "port: 9100, endPort: 9200"
	}
	all := []string{port, m.frontend, "forwarding: " + m.forwarding, "backends: {" + cmp.Or(m.backends, servers) + "}"}
	if f.guarded {
		all = slices.Concat(all, []string{"healthCheck: {type: TCP, port: 9000}", "sourceRanges: ['" + clients + "']"})
	}
	return fields(all...)
}
