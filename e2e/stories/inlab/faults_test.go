package inlab

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/stories"
)

// SetFaults ignores the faults that ../README.md calls virtual.
func (s *stage) SetFaults(before, after stories.Faults) {
	if s.isOnlyAPIServerCut(after) && !s.isOnlyAPIServerCut(before) && !before.Has("n1", "poweroff") {
		s.setGatewayEntry("permanent")
	}
	s.setSwitches(after)
	for _, node := range s.members {
		s.setNode(node, before, after)
	}
	if s.isOnlyAPIServerCut(before) && !s.isOnlyAPIServerCut(after) && !after.Has("n1", "poweroff") {
		s.setGatewayEntry("stale")
	}
	toggle := func(kind string, begin, end cluster.FaultKind) {
		if has := after.Has(stories.Cluster, kind); has != before.Has(stories.Cluster, kind) {
			ctx, cancel := context.WithTimeout(s.ctx, 15*time.Second)
			defer cancel()
			// Without a quorum the lab waits in vain for the API server, and finds no leading controller.
			if err := s.lab.Fault(ctx, choose(has, begin, end), ""); err != nil {
				s.t.Log(kind, err)
			}
		}
	}
	toggle("api-slow", cluster.SlowStore, cluster.QuickStore)
	toggle("api-down", cluster.APIDown, cluster.APIUp)
	toggle("kill-controller", cluster.KillController, cluster.StartController)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.etcdFull = after.Has(stories.Cluster, "api-full")
}

const dropTenPercent = "numgen random mod 10 == 0 drop"

// switchRules has the rules of the switches for the packets from a node, and to it.
var switchRules = map[string][2]string{
	"cut-lan":          {"iifname lan-NODE drop", "oifname lan-NODE drop"},
	"cut-carrier":      {"iifname lan-NODE drop", "oifname lan-NODE drop"},
	"cut-out":          {"iifname lan-NODE drop", ""},
	"cut-in":           {"", "oifname lan-NODE drop"},
	"cut-data":         {"iifname data-NODE drop", "oifname data-NODE drop"},
	"cut-data-carrier": {"iifname data-NODE drop", "oifname data-NODE drop"},
	"cut-overlay":      {`iifname data-NODE oifname "data-n*" jump overlay`, `oifname data-NODE iifname "data-n*" jump overlay`},
	"cut-port":         {"iifname lan-NODE udp dport 7475 drop", "oifname lan-NODE udp dport 7475 drop"},
	"cut-ping":         {"", "oifname lan-NODE icmp type echo-request drop; oifname lan-NODE icmpv6 type echo-request drop"},
	"cut-ping4":        {"", "oifname lan-NODE icmp type echo-request drop"},
	"cut-tcp":          {"", "oifname lan-NODE tcp dport 7475 drop"},
	"cut-hosts":        {`iifname lan-NODE oifname { "lan-n*", "lan-client" } drop`, `oifname lan-NODE iifname { "lan-n*", "lan-client" } drop`},
	"drop-arrived":     {"", "oifname lan-NODE meta l4proto { 4, 41 } drop"},
	"lose":             {"udp dport 7475 " + dropTenPercent, "icmp type echo-request " + dropTenPercent + "; icmpv6 type echo-request " + dropTenPercent},
	"router-down":      {"iifname lan-router drop", "oifname lan-router drop"},
}

// setSwitches drops packets in the fabric. The only API server is behind the fabric, so its node keeps the way there.
func (s *stage) setSwitches(faults stories.Faults) {
	var rules [2]string
	for f := range faults {
		for i, rule := range switchRules[f.Kind] {
			rules[i] += strings.ReplaceAll(rule, "NODE", f.Target) + "\n"
		}
	}
	own := [2]string{}
	if s.story.Site.ControlPlanes == 1 {
		own = [2]string{"iifname lan-n1 accept", "oifname lan-n1 accept"}
	}
	script := fmt.Sprintf(`table bridge story
delete table bridge story
table bridge story {
chain overlay { ether type arp return; icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } return; drop; }
chain input { type filter hook input priority 0; %[3]s
%[1]s}
chain output { type filter hook output priority 0; %[4]s
%[2]s}
chain forward { type filter hook forward priority 0;
%[1]s%[2]s%[5]s}
}
`, rules[0], rules[1], own[0], own[1], s.switchBehaviorRules())
	s.shell(topology.Fabric, "nft -f - <<'END'\n"+script+"END")
}

// isOnlyAPIServerCut reports whether the node of the only API server is cut off. Its way to that server leads through the gateway,
// which must not count as a witness meanwhile.
func (s *stage) isOnlyAPIServerCut(faults stories.Faults) bool {
	return s.story.Site.ControlPlanes == 1 && faults.Has("n1", "cut-lan", "cut-in", "cut-out")
}

// setGatewayEntry sets the state of the first node's neighbour entries for its gateways. A speaker probes no permanent entry.
func (s *stage) setGatewayEntry(state string) {
	link, err := s.lab.Output(s.ctx, topology.Fabric, "ip", "-brief", "link", "show", topology.Bridge)
	must(s.t, err)
	s.shell("n1", fmt.Sprintf(`{ ip -4 route show default; ip -6 route show default; } | while read -r _ _ gateway _ link _; do
		ip neighbour replace $gateway dev $link lladdr %s nud %s; done`, strings.Fields(link)[2], state))
}

func (s *stage) shell(host, script string) {
	_, err := s.lab.Output(s.ctx, host, "sh", "-c", script)
	must(s.t, err)
}

func (s *stage) fault(kind cluster.FaultKind, node string) { must(s.t, s.lab.Fault(s.ctx, kind, node)) }

func (s *stage) setNode(node string, before, after stories.Faults) {
	wasOff := before.Has(node, "poweroff") || s.booting[node]
	switch {
	case after.Has(node, "poweroff"):
		if !before.Has(node, "poweroff") {
			s.fault(cluster.PowerOff, node)
		}
		return
	case wasOff && after.Has(node, "shutdown"):
		s.fault(cluster.Boot, node)
		s.booting[node] = true
		return
	case wasOff:
		s.fault(cluster.Heal, node)
		s.serveOn(node)
		s.booting[node] = false
		before = nil
	}
	s.setLinkFaults(node, before, after)
	s.setOtherPrograms(node, before, after)
	s.setSpeaker(node, before.Speaker(node), after.Speaker(node))
	if has := after.Has(node, "no-pods"); has != before.Has(node, "no-pods") {
		s.fault(choose(has, cluster.KillPods, cluster.StartPods), node)
		s.servers[node]()
	}
	if after.Has(node, "kill-relay") && !before.Has(node, "kill-relay") && s.hasRelay() {
		s.fault(cluster.KillRelay, node)
	}
	for kind, command := range damages {
		if after.Has(node, kind) && !before.Has(node, kind) {
			s.shell(node, command)
		}
	}
}

// nodeRules has the chains of a node's own firewall. A priority of 200 comes after IPVS and all NAT.
var nodeRules = map[string]string{
	"drop-admitted": `chain input { type filter hook input priority 0; iifname { "tunl0", "ip6tnl0" } drop; }`,
	"silent": `chain servers { type filter hook input priority 200; th dport { PORTS } meta l4proto { tcp, udp } drop; }
		chain pods { type filter hook postrouting priority 200; meta l4proto != { tcp, udp } accept
			ip daddr 10.244.NUMBER.0/24 drop; ip6 daddr fd00:244:0:NUMBER::/64 drop; }`,
}

// setOtherPrograms sets the rules and the addresses that other programs have on a node.
func (s *stage) setOtherPrograms(node string, before, after stories.Faults) {
	var ports []string
	for _, listen := range listenArgs("a", "b", "c") {
		_, port, _ := strings.Cut(listen, ":")
		ports = append(ports, port)
	}
	words := strings.NewReplacer("NUMBER", node[1:], "PORTS", strings.Join(ports, ", "))
	for kind, chains := range nodeRules {
		if has := after.Has(node, kind); has && !before.Has(node, kind) {
			s.shell(node, fmt.Sprintf("nft -f - <<'END'\ntable inet story-%s {\n%s\n}\nEND", kind, words.Replace(chains)))
		} else if !has && before.Has(node, kind) {
			s.shell(node, "nft delete table inet story-"+kind)
		}
	}
	if has := after.Has(node, "own"); has && !before.Has(node, "own") {
		first := s.Layout().FirstAddresses()
		s.shell(node, fmt.Sprintf("ip link add story up type dummy && ip address add %v dev story && ip address add %v dev story", first[0], first[1]))
	} else if !has && before.Has(node, "own") {
		s.shell(node, "ip link delete story")
	}
}

var damages = map[string]string{
	"damage-ipvs": "ipvsadm -C",
	"damage-nft":  "nft add table inet fairlead && nft delete table inet fairlead",
	"damage-addresses": `ip -o address show scope global dynamic | while read -r _ link _ address _; do
		ip address delete $address dev $link || true; done`,
}

// cuts are the faults that the lab must know, because it routes the API servers and plays the kubelets.
var cuts = map[string]cluster.FaultKind{
	"cut-lan": cluster.CutLAN, "cut-carrier": cluster.CutCarrier, "cut-in": cluster.CutReceiving, "cut-out": cluster.CutSending,
	"cut-api": cluster.CutAPI,
}

func (s *stage) setLinkFaults(node string, before, after stories.Faults) {
	mended := false
	for kind := range cuts {
		mended = mended || before.Has(node, kind) && !after.Has(node, kind)
	}
	if mended {
		s.fault(cluster.Reconnect, node)
	}
	for kind, fault := range cuts {
		if after.Has(node, kind) && (mended || !before.Has(node, kind)) {
			s.fault(fault, node)
		}
	}
	if has := after.Has(node, "cut-data-carrier"); has != before.Has(node, "cut-data-carrier") {
		s.shell(topology.Fabric, "ip link set "+topology.DataPort(node)+choose(has, " down", " up"))
	}
}

func (s *stage) setSpeaker(node, before, after string) {
	runs := slices.Contains([]string{"", "freeze"}, before)
	if before == after {
		return
	}
	if before == "freeze" && after != "kill" {
		s.fault(cluster.ThawSpeaker, node)
	}
	switch {
	case after == "kill":
		s.fault(cluster.KillSpeaker, node)
	case runs && after == "shutdown":
		s.fault(cluster.ShutDownSpeaker, node)
	case runs && after == "restart":
		s.fault(cluster.StopSpeaker, node)
	case runs && after == "freeze":
		s.fault(cluster.FreezeSpeaker, node)
	case after == "":
		s.fault(cluster.StartSpeaker, node)
	}
}
