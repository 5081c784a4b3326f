package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// TestUDPAndSCTPFlowsLeaveATerminatingPod terminates a pod whose server still answers. IPVS alone
// would send UDP and SCTP packets of old flows to the pod, even with weight 0. The flows must move
// to the other pod.
func TestUDPAndSCTPFlowsLeaveATerminatingPod(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.DrainSeconds = new(int32(3600)) })
	addresses := allProtocolsService(t, s, "moving", "n1", "n2")
	terminating, remaining := "moving-1", "moving-2"
	var flows []*flow
	for _, addr := range addresses {
		waitUntilServed(t, s, addr, "8/8")
		for _, protocol := range []string{"udp", "sctp"} {
			from := 20000 + uint16(portsPerFlow*len(flows))
			flows = append(flows, openFlow(t, s, protocol, from, netip.AddrPortFrom(addr, 9000),
				terminating))
		}
	}
	must(t, s.TerminatePod(ctx, terminating))
	for _, f := range flows {
		f.waitForMove(t, s, remaining)
	}
	for _, addr := range addresses {
		pod := s.HostAddress(t, terminating, addr.Is4())
		for _, node := range everyNode {
			must(t, scenario.Until(withTimeout(ctx, t), func() error {
				return checkNoFlow(ctx, s, node, addr, pod)
			}))
		}
	}
}

// checkNoFlow returns an error if IPVS or conntrack of a node has a connection through a VIP to a
// pod.
func checkNoFlow(
	ctx context.Context, s *scenario.Scenario, node string, vip, pod netip.Addr,
) error {
	entries, err := s.Output(ctx, node, "sh", "-c",
		scenario.InAllNamespaces("for family in ipv4 ipv6; do conntrack -L -f $family; done 2>&-; "+
			"ipvsadm -Lnc"))
	if err != nil {
		return err
	}
	for line := range strings.Lines(entries) {
		if scenario.ContainsAddress(line, vip) && scenario.ContainsAddress(line, pod) {
			return fmt.Errorf("node %s forwards a flow of VIP %s to a terminating pod: %s", node,
				vip, line)
		}
	}
	return nil
}

// flow is a connection from a fixed port of the client. The port decides which server the
// scheduler picks.
type flow struct {
	protocol string
	from     uint16
	to       netip.AddrPort
	*connection
}

// portsPerFlow is how many ports openFlow tries. About half of them reach each of two servers.
const portsPerFlow = 32

// openFlow connects from several ports of the client, beginning with from, until it reaches a
// server.
func openFlow(
	t *testing.T, s *scenario.Scenario, protocol string, from uint16, to netip.AddrPort,
	want string,
) *flow {
	t.Helper()
	seen := map[string]int{}
	for port := range uint16(portsPerFlow) {
		f := &flow{protocol: protocol, from: from + port, to: to}
		var server string
		f.connection, server = openConnectionFrom(t, s, "client", protocol, f.from,
			to)
		if server == want {
			return f
		}
		f.close()
		seen[server]++
	}
	t.Fatalf("%s to %s is answered by %v, never by %s", protocol, to, seen, want)
	return nil
}

// waitForMove waits until the flow has left its server for another server. Datagrams reach the
// other server. An SCTP association ends, because the other server does not know it. The next
// connection from the same port reaches the other server.
func (f *flow) waitForMove(t *testing.T, s *scenario.Scenario, want string) {
	t.Helper()
	must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
		server, err := f.request()
		if f.protocol == "sctp" && errors.As(err, new(*cluster.ExitError)) {
			t.Logf("SCTP %s: %v", f.to, err)
			return nil
		}
		if err == nil && server != want {
			err = fmt.Errorf("%s to %s is answered by %s, not by %s", f.protocol, f.to, server,
				want)
		}
		return err
	}))
	f.close()
	if _, server := openConnectionFrom(t, s, "client", f.protocol, f.from, f.to); server != want {
		t.Errorf("%s to %s from the same port is answered by %s, not by %s", f.protocol, f.to,
			server, want)
	}
}
