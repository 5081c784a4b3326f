package tests

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/scan"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// scanPorts scans an address from the client. flags are flags of lab scan.
func scanPorts(t *testing.T, s *scenario.Scenario, addr netip.Addr, flags ...string) scan.Result {
	t.Helper()
	out, err := s.Output(t.Context(), "client",
		append(append([]string{"lab", "scan"}, flags...), addr.String())...)
	must(t, err)
	var result scan.Result
	must(t, json.Unmarshal([]byte(out), &result))
	if result.Failed > 0 {
		t.Errorf("%d ports of %s were not scanned: %s", result.Failed, addr, result.Error)
	}
	return result
}

// Ports of programs that listen on all addresses of a node.
const sshd, kubelet, speaker, datagrams = 22, 10250, 7473, 10255

// longScanTimeout is a timeout of lab scan for a few ports.
const longScanTimeout = "10s"

// listenOnNodePorts listens on the ports of a node's usual programs, unless these programs run.
func listenOnNodePorts(t *testing.T, s *scenario.Scenario, node string, own netip.Addr) {
	t.Helper()
	tcp := []uint16{sshd, kubelet}
	running := scanPorts(t, s, own, "--timeout", longScanTimeout, "--ports", joinPorts(tcp)).Open
	for _, port := range tcp {
		if !slices.Contains(running, port) {
			s.Serve(t, node, fmt.Sprint("tcp:", port))
		}
	}
	s.Serve(t, node, fmt.Sprint("udp:", datagrams))
}

// wantOpenOnNode checks that programs and a NodePort are open at the own address of a node.
func wantOpenOnNode(
	t *testing.T, s *scenario.Scenario, node string, own netip.Addr, nodePort uint16,
) {
	t.Helper()
	tcp := []uint16{sshd, speaker, kubelet, nodePort}
	found := scanPorts(t, s, own, "--timeout", longScanTimeout, "--ports", joinPorts(tcp))
	if want := slices.Sorted(slices.Values(tcp)); !slices.Equal(found.Open, want) {
		t.Fatalf("node %s, own address %s: open TCP ports %v, want %v", node, own,
			found.Open, want)
	}
	found = scanPorts(t, s, own, "--timeout", longScanTimeout, "--protocol", "udp", "--ports",
		joinPorts([]uint16{datagrams}))
	if len(found.Open) != 1 {
		t.Fatalf("UDP port %d of %s is not open", datagrams, own)
	}
}

// TestAPortScanFindsOnlyTheFrontends scans the VIPs of a node. Programs that listen on all
// addresses, such as sshd and the kubelet, must be open at the address of the node and closed at
// the VIP. The same is true of the NodePorts of other Services. make soak scans all TCP ports.
func TestAPortScanFindsOnlyTheFrontends(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := allProtocolsService(t, s, "scanned", "n1")
	temporaryService(t, s, "other", func(service *corev1.Service) {
		service.Spec.Type = corev1.ServiceTypeNodePort
		service.Spec.Selector = map[string]string{"app": "scanned"}
	})
	other, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, "other",
		metav1.GetOptions{})
	must(t, err)
	nodePort := uint16(other.Spec.Ports[0].NodePort)
	listening, ports := map[string]bool{}, joinPorts([]uint16{kubelet, nodePort})+",1-1024,7470-7479,8080,9000"
	if isStrictRun() {
		ports = "1-65535"
	}
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
		holder, err := s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
		own := s.HostAddress(t, holder, addr.Is4())
		if !listening[holder] {
			listening[holder] = true
			listenOnNodePorts(t, s, holder, own)
		}
		s.WaitForAnswer(t, "client", own, int(nodePort))
		wantOpenOnNode(t, s, holder, own, nodePort)

		started := time.Now()
		found := scanPorts(t, s, addr, "--ports", ports)
		t.Logf("VIP %s: of the TCP ports %s, %v are open, %d refused, %d silent, in %v", addr, ports,
			found.Open, found.Refused, found.Silent,
			time.Since(started).Round(100*time.Millisecond))
		// An open port may answer too late among tens of thousands of connections. So this scan
		// only shows that no other port is open.
		want := []uint16{80, 9000}
		if slices.ContainsFunc(found.Open, func(port uint16) bool {
			return !slices.Contains(want, port)
		}) {
			t.Errorf("open TCP ports %v of VIP %s, want only %v", found.Open, addr, want)
		}
		found = scanPorts(t, s, addr, "--timeout", longScanTimeout, "--ports",
			joinPorts(want))
		if !slices.Equal(found.Open, want) {
			t.Errorf("open TCP ports %v of VIP %s, want %v", found.Open, addr, want)
		}
		// A patient scan of closed ports would wait for the whole timeout.
		closed := joinPorts([]uint16{53, 123, 161, datagrams, nodePort})
		found = scanPorts(t, s, addr, "--protocol", "udp", "--ports", closed)
		if len(found.Open) > 0 {
			t.Errorf("open UDP ports %v of VIP %s, want only 9000", found.Open, addr)
		}
		found = scanPorts(t, s, addr, "--timeout", longScanTimeout, "--protocol", "udp", "--ports", "9000")
		if len(found.Open) != 1 {
			t.Errorf("UDP port 9000 of VIP %s is not open", addr)
		}
		if _, err := s.Output(ctx, "client", "ping", "-c", "2", "-W", "2",
			addr.String()); err != nil {
			t.Errorf("VIP %s does not answer a ping: %v", addr, err)
		}
	}
}

// joinPorts returns a list of ports for lab scan.
func joinPorts(ports []uint16) string {
	var out []string
	for _, port := range ports {
		out = append(out, strconv.Itoa(int(port)))
	}
	return strings.Join(out, ",")
}

// sourceRanges appends 8 times count prefixes of each family to more. Prefixes of different lots
// do not overlap.
func sourceRanges(lot, count byte, more ...string) []string {
	for i := range count {
		for j := range byte(8) {
			v4 := netip.AddrFrom4([4]byte{100, 64 + lot, i, j << 4})
			v6 := netip.AddrFrom16([16]byte{0x20, 0x01, 0x0d, 0xb8, 0, lot + 1, i, j})
			more = append(more, netip.PrefixFrom(v4, 28).String(),
				netip.PrefixFrom(v6, 64).String())
		}
	}
	return more
}

// setSourceRanges replaces the source ranges of a Service.
func setSourceRanges(t *testing.T, s *scenario.Scenario, service string, ranges []string) {
	t.Helper()
	patch, err := json.Marshal(map[string]any{
		"spec": map[string]any{"loadBalancerSourceRanges": ranges},
	})
	must(t, err)
	_, err = s.Core.CoreV1().Services(scenario.Namespace).Patch(t.Context(), service,
		types.MergePatchType, patch, metav1.PatchOptions{})
	must(t, err)
}

// TestAChangeOfSourceRangesLeavesNoMomentOpen changes a thousand source ranges again and again,
// and three thousand with make soak. All versions contain the client on the LAN. No version
// contains the client behind the router. Every second version contains the router, which shows the
// test that a change has arrived.
func TestAChangeOfSourceRangesLeavesNoMomentOpen(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.MaxSourceRanges = 4000 })
	addresses := webService(t, s, "changing", "n1", "n2")
	wantReach := func(host string, want bool) {
		t.Helper()
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			for _, addr := range addresses {
				out, err := s.Output(ctx, host, "curl", "-s", "--max-time", "1",
					scenario.URL(addr, 80))
				if (err == nil) != want {
					return errors.Join(fmt.Errorf("request from %s to VIP %s: answer %q", host,
						addr, out), err)
				}
			}
			return nil
		}))
	}
	// Times 8 and two families; more would leave the guest no processor beside nft.
	count, changes := byte(63), 2
	if isStrictRun() {
		count, changes = 200, 10
	}
	client := []string{"10.87.1.1/32", "fd87::1:1/128"}
	router := []string{"10.87.254.1/32", "fd87::fe:1/128"}
	narrow := sourceRanges(0, count, client...)
	wide := sourceRanges(1, count, append(client, router...)...)
	setSourceRanges(t, s, "changing", narrow)
	wantReach("far", false)
	wantReach("router", false)
	wantReach("client", true)

	retryOnStall(t, func() error {
		return probeAllowedAndDenied(t, s, addresses, func() {
			for i := range changes {
				setSourceRanges(t, s, "changing", [][]string{wide, narrow}[i%2])
				wantReach("router", i%2 == 0)
			}
		})
	})
}

// probeAllowedAndDenied sends requests during an action. The client behind the router must get no answer. The
// error says whether the client on the LAN lost a request.
func probeAllowedAndDenied(t *testing.T, s *scenario.Scenario, addresses []netip.Addr, action func()) (failed error) {
	t.Helper()
	urls := scenario.URLs(addresses)
	inside, err := s.Probe(t.Context(), "client", cluster.ProbeOptions{Timeout: 5 * time.Second}, urls...)
	must(t, err)
	outside, err := s.Probe(t.Context(), "far", cluster.ProbeOptions{}, urls...)
	must(t, err)
	must(t, scenario.Until(withTimeout(t.Context(), t), inside.Up))
	action()
	summaries, err := outside.Stop()
	must(t, err)
	for _, seen := range summaries {
		if seen.Answered > 0 || seen.Sent == 0 {
			t.Errorf("%s answered a client outside of the source ranges %d of %d times", seen.URL,
				seen.Answered, seen.Sent)
		}
	}
	summaries, err = inside.Stop()
	must(t, err)
	for _, seen := range summaries {
		failed = errors.Join(failed, checkProbe(seen))
	}
	return failed
}
