package firewall

import (
	"maps"
	"net/netip"
	"os/exec"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

func TestKernelRulesThatRefuseOneAddressAreFound(t *testing.T) {
	netnstest.Enter(t)
	const script = `nft 'table inet site { chain in { type filter hook input priority 0; jump deep
			ip daddr 192.0.2.1 reject; ip daddr 192.0.2.3 accept; ip daddr != 192.0.2.4 drop; ip saddr 192.0.2.5 drop
			ip daddr 192.0.2.16/28 drop; }; chain deep { ip6 daddr 2001:db8::2 tcp dport 80 counter drop; }; }'
		iptables-nft -A INPUT -d 192.0.2.6 -j REJECT
		iptables-nft -N KUBE-SERVICES
		iptables-nft -A KUBE-SERVICES -d 192.0.2.7 -j REJECT`
	if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want := map[netip.Addr]string{
		netip.MustParseAddr("192.0.2.1"):   "table inet site, chain in",
		netip.MustParseAddr("2001:db8::2"): "table inet site, chain deep",
		netip.MustParseAddr("192.0.2.6"):   "table ip filter, chain INPUT",
	}
	if found, err := BlockedVIPs(t.Context()); err != nil || !maps.Equal(found, want) {
		t.Errorf("found %v, want %v; error %v", found, want, err)
	}
}
