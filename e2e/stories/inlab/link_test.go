package inlab

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/stories"
)

func (s *stage) Link() stories.Link {
	s.mu.Lock()
	defer s.mu.Unlock()
	return stories.Link{Holders: s.holders}
}

// watchLink looks every second which nodes have the VIPs.
func (s *stage) watchLink() {
	for ; s.ctx.Err() == nil && !s.story.Site.BGP(); time.Sleep(time.Second) {
		holders := map[netip.Addr][]string{}
		for _, node := range s.story.Machines() {
			for _, vip := range s.boundVIPs(node) {
				holders[vip] = append(holders[vip], node)
			}
		}
		s.mu.Lock()
		s.holders = holders
		s.mu.Unlock()
	}
}

// boundVIPs returns the VIPs of a node. They have a lifetime, and those of IPv6 are on lo.
func (s *stage) boundVIPs(node string) (vips []netip.Addr) {
	layout := s.Layout()
	out, _ := s.lab.Output(s.ctx, node, "ip", "-o", "address", "show", "dynamic") // a node without power has none
	for line := range strings.Lines(out) {
		words := strings.Fields(line)
		if len(words) < 4 || !slices.Contains([]string{layout.Interface, "lo"}, words[1]) {
			continue
		}
		bound, err := netip.ParsePrefix(words[3])
		inPool := func(network string) bool { return netip.MustParsePrefix(network).Contains(bound.Addr()) }
		if err == nil && slices.ContainsFunc(layout.Pool[:], inPool) {
			vips = append(vips, bound.Addr())
		}
	}
	return vips
}

// switchBehaviorRules returns the rules of a switch that drops probes, or suppresses them and announcements between its leaves.
func (s *stage) switchBehaviorRules() (rules string) {
	site := s.story.Site
	probes := []string{"arp saddr ip 0.0.0.0 drop", "ip6 saddr :: icmpv6 type nd-neighbor-solicit drop"}
	if site.Switch == "drops-probes" {
		return strings.Join(probes, "\n") + "\n"
	}
	announcements := []string{"arp saddr ip " + s.Layout().Pool[0] + " drop", "icmpv6 type nd-neighbor-advert @th,34,1 1 drop"} // Override
	port := choose(site.Networks == 2, "data-", "lan-")
	for _, from := range s.story.Machines() {
		for _, to := range s.story.Machines() {
			if slices.Contains(site.SecondLeaf(), from) == slices.Contains(site.SecondLeaf(), to) {
				continue
			}
			for _, rule := range slices.Concat(probes, announcements) {
				rules += fmt.Sprintf("iifname %s oifname %s meta pkttype { broadcast, multicast } %s\n", port+from, port+to, rule)
			}
		}
	}
	return rules
}
