package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
)

// requestPort sends a line to a port by tcp or udp, and returns the answer.
func requestPort(ctx context.Context, s *scenario.Scenario, host, protocol string, to netip.AddrPort) (serverReply, error) {
	out, err := s.Output(ctx, host, "sh", "-c", `echo hello | timeout 3 lab talk "$0"`, fmt.Sprintf("%s://%s", protocol, to))
	words := strings.Fields(out)
	if len(words) < 2 {
		return serverReply{}, errors.Join(fmt.Errorf("%s gets no answer from %s://%s", host, protocol, to), err)
	}
	return serverReply{words[0], words[1]}, nil
}

func waitForServer(t *testing.T, s *scenario.Scenario, host, protocol string, to netip.AddrPort) (answer serverReply) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() (err error) {
		answer, err = requestPort(ctx, s, host, protocol, to)
		return err
	}))
	return answer
}

// waitForRange waits until a host reaches the first, the middle and the last port of the TCP range.
func waitForRange(t *testing.T, s *scenario.Scenario, host string, addresses ...netip.Addr) (replies []serverReply) {
	t.Helper()
	var urls []string
	for _, addr := range addresses {
		urls = append(urls, scenario.URL(addr, 10000), scenario.URL(addr, 30500), scenario.URL(addr, 59999))
	}
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() (err error) {
		replies, err = sendHTTPRequests(ctx, s, host, 4, urls...)
		return err
	}))
	return replies
}

func TestPortRangesReachThePodsUnchanged(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	listen := []string{"http:10000", "http:30500", "http:59999", "http:60000", "udp:20000"}
	addresses := serviceWithPods(t, s, "ranges", []string{"n1", "n2"}, listen,
		annotate(viprequest.AnnotationPortRanges, "10000-59999/TCP, udp:10000-20000"))
	moveTogether(t, s, "n1", addresses...)
	s.Serve(t, "n1", "tcp:12345")
	for _, host := range []string{"client", "n1", "n3", "ranges-2"} {
		waitForRange(t, s, host, addresses...)
	}
	for _, addr := range addresses {
		waitForServer(t, s, "client", "udp", netip.AddrPortFrom(addr, 20000))
		// A server of the holder listens on 12345, and the pods on 60000.
		if open := scanPorts(t, s, addr, "--ports", "9999,12345,60000").Open; len(open) > 0 {
			t.Errorf("%s has the open ports %v outside its range or its pods", addr, open)
		}
		if open := scanPorts(t, s, addr, "--timeout", longScanTimeout, "--ports", "59999").Open; len(open) != 1 {
			t.Errorf("port 59999 of %s is not open", addr)
		}
	}

	waitForJSON(t, "test ranges", "a range that passes", func(result connectivity.Result, passed bool) bool {
		return passed && slices.ContainsFunc(result.Paths, func(path connectivity.Path) bool {
			return path.Port == 10000 && path.EndPort == 59999 && path.Protocol == "TCP" && slices.ContainsFunc(path.Steps, okStep("backend").matches)
		})
	})
	waitForTest(t, "ranges", passes, okStep("backend", "first port")) // the pods refuse the first UDP port

	patchService(t, s, "ranges", `{"metadata": {"annotations": {"fairlead.dev/forwarding": "Transparent"}}}`)
	for _, addr := range addresses {
		client := s.HostAddress(t, "client", addr.Is4()).String()
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			seen := map[serverReply]bool{}
			for _, answer := range waitForRange(t, s, "client", addr) {
				seen[answer] = true
			}
			if len(seen) != 2 || !seen[serverReply{"ranges-1", client}] || !seen[serverReply{"ranges-2", client}] {
				return fmt.Errorf("the answers of %s are %v, want both pods to see %s", addr, seen, client)
			}
			return nil
		}))
	}
	waitForRange(t, s, "n3", addresses...)

	patchService(t, s, "ranges", `{"spec": {"loadBalancerSourceRanges": ["10.88.0.0/24", "fd88::/64"]},
		"metadata": {"annotations": {"fairlead.dev/port-ranges": "10000-60000"}}}`)
	for _, addr := range addresses {
		must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
			_, err := sendHTTPRequests(t.Context(), s, "far", 4, scenario.URL(addr, 60000))
			return err
		}))
		if open := scanPorts(t, s, addr, "--ports", "10000,30500,60000").Open; len(open) > 0 {
			t.Errorf("a client outside the source ranges reaches the ports %v of %s", open, addr)
		}
	}
	t.Run("a drain and a loss of power", func(t *testing.T) {
		soakOnly(t, "it takes half a minute")
		must(t, s.SetMaintenance(t.Context(), "n1", true))
		_, err := s.Holder(withTimeout(t.Context(), t), addresses[0], "n1")
		must(t, errors.Join(err, s.SetMaintenance(t.Context(), "n1", false)))
		waitForRange(t, s, "far", addresses...)
		moveTogether(t, s, "n2", addresses...)
		whilePoweredOff(t, s, "n2", func() { waitForRange(t, s, "far", addresses...) })
	})
}

func TestPortRangeKeepsTheConnectionsOfATerminatingPod(t *testing.T) {
	soakOnly(t, "a script has the rest")
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addr := serviceWithPods(t, s, "draining", []string{"n1", "n2"}, []string{"tcp:15000"},
		annotate(viprequest.AnnotationPortRanges, "10000-20000"))[0]
	port := netip.AddrPortFrom(addr, 15000)
	waitForServer(t, s, "client", "tcp", port)
	open, pod := openConnection(t, s, "client", addr, 15000)
	must(t, s.TerminatePod(ctx, pod))
	others := 0
	must(t, scenario.Until(ctx, func() error {
		others++
		if waitForServer(t, s, "client", "tcp", port).server == pod {
			others = 0
		}
		if others < 12 {
			return fmt.Errorf("new connections may still reach %s", pod)
		}
		return nil
	}))
	if got := open.mustRequest(); got != pod {
		t.Errorf("the connection to %s is answered by %s", pod, got)
	}
}

// vsftpd opens a port for each transfer, and takes only the client of the control connection there.
const passiveFTP = `mkdir -p /run/ftp/empty; hostname >/run/ftp/name; cat >/run/vsftpd.conf; exec vsftpd /run/vsftpd.conf`

const vsftpdConf = `listen=NO
listen_ipv6=YES
anonymous_enable=YES
anon_root=/run/ftp
secure_chroot_dir=/run/ftp/empty
pasv_min_port=30000
pasv_max_port=31000
seccomp_sandbox=NO
isolate=NO
isolate_network=NO
`

func TestPortRangeServesPassiveFTPFromTwoPods(t *testing.T) {
	s, _ := connect(t)
	s.TemporaryPool(t)
	addresses := serviceWithPods(t, s, "ftp", []string{"n1", "n2"}, nil, annotate(viprequest.AnnotationPortRanges, "30000-31000/TCP"),
		func(service *corev1.Service) {
			service.Spec.Ports = []corev1.ServicePort{{Port: 21}}
			service.Spec.SessionAffinity = corev1.ServiceAffinityClientIP
		})
	for _, pod := range []string{"ftp-1", "ftp-2"} {
		s.RunInBackground(t, pod, vsftpdConf, passiveFTP)
	}
	// Each of twelve addresses is a client, and downloads twice.
	const clients = `for i in $(seq 101 112); do ip address $0 10.87.1.$i/16 dev eth0; ip address $0 fd87::1:$i/64 dev eth0 nodad preferred_lft 0; done`
	runShellWithCleanup(t, s, "client", "sh -ec '"+clients+"' add", "sh -c '"+clients+"' delete 2>/dev/null")
	download := func(ctx context.Context, addr netip.Addr) error {
		from := "10.87.1."
		if addr.Is6() {
			from = "fd87::1:"
		}
		out, err := s.Output(ctx, "client", "sh", "-ec", `for i in $(seq 101 112); do curl -sSg -m 5 --interface $0$i $1 $1 | xargs; done`,
			from, fmt.Sprintf("ftp://%s/name", netip.AddrPortFrom(addr, 21)))
		first, second := strings.Count(out, "ftp-1 ftp-1"), strings.Count(out, "ftp-2 ftp-2")
		if first == 0 || second == 0 || first+second != 12 {
			return errors.Join(err, fmt.Errorf("downloads from %s: %q, want two from one pod for each client, and both pods", addr, out))
		}
		return nil
	}
	for _, forwarding := range []string{"Masquerade", "Transparent"} {
		patchService(t, s, "ftp", `{"metadata": {"annotations": {"fairlead.dev/forwarding": "`+forwarding+`"}}}`)
		ctx := withTimeout(t.Context(), t)
		for _, addr := range addresses {
			must(t, scenario.Until(ctx, func() error { return download(ctx, addr) }))
		}
		if !isStrictRun() {
			break
		}
	}
}
