package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// labNetworkReplacer has the lab's networks in the place of those for documentation.
var labNetworkReplacer = strings.NewReplacer(
	"198.51.100.16", "10.89.0.16", "198.51.100.1", "10.89.0.254", "2001:db8:5::100", "fd89::1:0", "2001:db8:5::1", "fd89::254",
	"eth0.89", "dmz", "2001:db8::", "fd87::200:")

// applyExample applies the first example of a task, and waits until the page's check passes.
func applyExample(t *testing.T, s *scenario.Scenario, page, service string, families int) (vips []netip.Addr) {
	t.Helper()
	page = "docs/tasks/" + page
	objects := labNetworkReplacer.Replace(blocksOf(t, page, "yaml")[0])
	objects = strings.Replace(objects, "\nspec:\n", "\nspec:\n  reuseDelaySeconds: 0\n", 1)
	ctx := withTimeout(t.Context(), t)
	runCommands(ctx, t, withInput("kubectl apply -f -", objects))
	t.Cleanup(func() {
		ctx := withTimeout(context.Background(), t)
		runCommands(ctx, t, "kubectl delete service "+service)
		must(t, s.WaitUntilRemoved(ctx, vips...))
		runCommands(ctx, t, withInput("kubectl delete --ignore-not-found -f -", objects))
	})
	vips, err := s.Addresses(ctx, service, families)
	must(t, err)
	check := stepsOfPage(t, page)[0]
	check.commands, check.expectedOutput = labNetworkReplacer.Replace(check.commands), labNetworkReplacer.Replace(check.expectedOutput)
	check.run(ctx, t)
	return vips
}

// waitForSuccess repeats a script on a host until it succeeds.
func waitForSuccess(t *testing.T, s *scenario.Scenario, host, script string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		_, err := s.Output(ctx, host, "sh", "-ec", script)
		return err
	}))
}

func TestExampleOfPortRangesCarriesACall(t *testing.T) {
	s, _ := connect(t)
	pod := addEgressPod(t, s, "phone", "phone", "n2")
	const sipp = "cd /run; exec sipp -nostdin -timer_resol 50 -p 5060 "
	s.RunInBackground(t, "phone", "", sipp+"-sn uas -rtp_echo -mp 10000 -i "+pod.Addresses[0].String())
	s.Serve(t, "far", "udp:9000")
	vip := applyExample(t, s, "port-ranges.md", "phone", 1)[0]
	far := s.HostAddress(t, "far", true)
	waitForSuccess(t, s, "far", fmt.Sprintf("echo audio | timeout 3 lab talk udp://%s:10000 | grep audio", vip))
	waitForSuccess(t, s, "far", fmt.Sprintf(sipp+"-sn uac -m 1 -timeout 10s -timeout_error -i %s %s:5060", far, vip))
	if heard := waitForServer(t, s, "phone", "udp", netip.AddrPortFrom(far, 9000)); heard.client != vip.String() {
		t.Errorf("audio that the pod sends first comes from %s, want %s", heard.client, vip)
	}
}

const mailRelay = `import asyncio, socket, sys
from aiosmtpd import handlers, smtp
socket.getfqdn = lambda: "mail.example.org"  # the lab has no DNS
loop = asyncio.new_event_loop()
handler = handlers.Proxy(sys.argv[1], 25) if sys.argv[1:] else handlers.Debugging(sys.stdout)
loop.run_until_complete(loop.create_server(lambda: smtp.SMTP(handler, hostname="mail", loop=loop), port=25))
loop.run_forever()
`

func TestExampleOfEgressRelaysMail(t *testing.T) {
	s, _ := connect(t)
	addEgressPod(t, s, "mail", "mail", "n2")
	s.RunInBackground(t, "far", mailRelay, "exec /usr/bin/python3 -u - >/run/mailbox")
	s.RunInBackground(t, "mail", mailRelay, "exec /usr/bin/python3 - "+s.HostAddress(t, "far", true).String())
	vip := applyExample(t, s, "egress.md", "mail", familyCount(t, s))[0]
	// The relay accepts a mail that it cannot deliver, and tries only once.
	waitForSuccess(t, s, "far", "ss -Hltn sport = :25 | grep .")
	waitForSuccess(t, s, "client", `printf 'Subject: hello\r\n\r\nhello\r\n' |
		curl -sS -m 20 -T - --mail-from a@example.org --mail-rcpt b@example.com smtp://`+vip.String())
	waitForSuccess(t, s, "far", fmt.Sprintf(`grep -F "X-Peer: ('%s'" /run/mailbox`, vip))
}

// The host client is a laptop and a database in the nodes' subnet. It reaches the DMZ through the firewall.
func TestExampleOfGatewaysServesTheOffice(t *testing.T) {
	s, _ := connect(t)
	buildDMZ(t, s)
	const routes = "ip route %[1]s 10.89.0.0/24 via 10.87.254.1; ip route %[1]s fd89::/64 via fd87::fe:1"
	runShellWithCleanup(t, s, "client", fmt.Sprintf(routes, "add"), fmt.Sprintf(routes, "delete"))
	s.Serve(t, "client", "http:8080")
	s.Serve(t, "far", "tcp:9000")
	addEgressPod(t, s, "shop", "shop", "n1")
	s.RunInBackground(t, "shop", `daemon off; master_process off; pid /run/nginx.pid; events {}
		http { access_log off; server { listen [::]:80 ipv6only=off; return 200 "nginx $remote_addr\n"; } }`,
		"cat >/run/nginx.conf; exec nginx -e stderr -c /run/nginx.conf")
	vips := applyExample(t, s, "gateway.md", "shop", familyCount(t, s))
	waitForAllAnswers(t, s, "far", vips...)
	waitForAllAnswers(t, s, "client", vips...)

	before, _ := openConnection(t, s, "shop", s.HostAddress(t, "far", true), 9000)
	runShellWithCleanup(t, s, "router", "nft add rule inet dmz forward iifname dmz ip saddr != 10.89.0.0/24 drop", "true")
	must(t, s.ChangePool(t.Context(), "dmz", allowEgress))
	patchService(t, s, "shop", `{"metadata": {"annotations": {"fairlead.dev/egress": "true"}}}`)
	waitForSource(t, s, "shop", "client", vips, true)
	before.mustRequest()

	// Node n3 has no address in the DMZ. A router that checks its address would take ARP probes for a conflict.
	waitForSuccess(t, s, "n3", "ip neighbour show 10.89.0.254 dev dmz | grep REACHABLE")
	requests, err := s.Output(withTimeout(t.Context(), t), "router", "tcpdump", "-lni", "dmz", "-c", "6", "arp dst host 10.89.0.254")
	if err != nil || strings.Contains(requests, "tell 0.0.0.0") {
		t.Errorf("the gateway gets these requests (%v):\n%s", err, requests)
	}
}
