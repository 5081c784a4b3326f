package datapath_test

import (
	"net/netip"
	"testing"
)

// MicroK8s restarts all containers whenever the output of "hostname -I" changes.
func TestKernelUnlistedVIPsAnswerAndStayOutOfHostname(t *testing.T) {
	n := buildHost(t)
	listed := func() string { return run(t, n.holder, "", "hostname", "-I") }
	state := n.state()
	withoutVIPs := state
	withoutVIPs.Bindings = nil
	n.node.apply(withoutVIPs)
	before := listed()

	state.UnlistsVIPs = true
	if out := n.node.apply(state); listed() != before || out.ListedVIP.IsValid() {
		t.Errorf("hostname -I prints %q instead of %q, and the listed VIP is %v", listed(), before, out.ListedVIP)
	}
	n.wantAnswers("on lo")
	if out := n.node.apply(state); out.Writes > 0 || len(out.Bound) != len(vips) {
		t.Errorf("%d writes for an unchanged state, with %v bound", out.Writes, out.Bound)
	}

	// BGP sets arp_ignore, so the IPv4 VIP must move to its interface in the same Apply.
	both := state
	both.Routed = state.VIPs.Addrs()[1:]
	if out := n.node.apply(both); out.ListedVIP != netip.MustParseAddr(vips[0]) {
		t.Errorf("with arp_ignore the listed VIP is %v", out.ListedVIP)
	}
	n.wantAnswers("with arp_ignore")

	both.Bindings, both.Routed = nil, state.VIPs.Addrs()
	if out := n.node.apply(both); listed() != before || len(out.Routed) != len(vips) {
		t.Errorf("with BGP for %v, hostname -I prints %q instead of %q", out.Routed, listed(), before)
	}
}
