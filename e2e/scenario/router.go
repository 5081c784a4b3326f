package scenario

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// Router is FRR on a host of the lab.
type Router struct {
	*Scenario
	Host string
}

// routerScript starts the daemons of FRR with the configuration on the standard input. Linux
// chooses the next hop by both addresses and both ports, as a router does. With hash policy 1,
// Linux would use a random number that a virtual link carries along, and a connection could change
// its node at any time. Before Linux 5.14 the router hashes only the addresses. Without --v6-rr-semantics,
// zebra deletes an IPv6 route and adds it again whenever an attribute changes.
const routerScript = `set -e
mkdir -p /run/frr
cat >/run/frr/frr.conf
chown -R frr:frr /run/frr
for family in ipv4 ipv6; do
  [ -e /proc/sys/net/$family/fib_multipath_hash_fields ] || continue
  sysctl -qw net.$family.fib_multipath_hash_policy=3 net.$family.fib_multipath_hash_fields=0x37
done
cd /run/frr
start() { /usr/lib/frr/"$@" -d -f $PWD/frr.conf -i $PWD/$1.pid --log file:$PWD/$1.log; }
start zebra --v6-rr-semantics
start bfdd
start bgpd`

// StartRouter starts FRR on a host with a configuration.
func (s *Scenario) StartRouter(ctx context.Context, host, config string) (*Router, error) {
	var errs strings.Builder
	stdio := cluster.Stdio{In: strings.NewReader(config), Err: &errs}
	err := s.Exec(ctx, host, stdio, "sh", "-c", routerScript)
	if err != nil {
		return nil, fmt.Errorf("start FRR on %s: %w: %s", host, err, errs.String())
	}
	return &Router{Scenario: s, Host: host}, nil
}

// StartRouterForTest starts FRR for the time of a test.
func (s *Scenario) StartRouterForTest(t testing.TB, host, config string) *Router {
	t.Helper()
	router, err := s.StartRouter(WithTimeout(t.Context(), t), host, config)
	Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := router.Show(context.Background(), "show bgp summary", "show ip route",
				"show ipv6 route")
			t.Logf("FRR on %s:\n%s", host, out)
		}
		Must(t, router.Stop(context.Background()))
	})
	return router
}

// Stop ends FRR. Its routes end with it.
func (r *Router) Stop(ctx context.Context) error {
	_, err := r.Output(ctx, r.Host, "sh", "-c", `for pid in /run/frr/*.pid; do
  kill $(cat $pid) && while kill -0 $(cat $pid) 2>/dev/null; do sleep 0.05; done
done; rm -rf /run/frr`)
	return err
}

// Show returns the output of commands of FRR.
func (r *Router) Show(ctx context.Context, commands ...string) (string, error) {
	args := []string{"vtysh"}
	for _, command := range commands {
		args = append(args, "-c", command)
	}
	return r.Output(ctx, r.Host, args...)
}

// NextHops returns the next hops of an address in the kernel of the router.
func (r *Router) NextHops(ctx context.Context, addr netip.Addr) (hops []string, err error) {
	family := "-4"
	if addr.Is6() {
		family = "-6"
	}
	out, err := r.Output(ctx, r.Host, "ip", family, "route", "show", addr.String())
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(out)
	for i, field := range fields {
		if field == "via" {
			hops = append(hops, fields[i+1])
		}
	}
	return hops, nil
}

// WaitForHops waits until the router sends packets for all addresses to a number of nodes.
func (r *Router) WaitForHops(ctx context.Context, count int, addresses ...netip.Addr) error {
	return Until(ctx, func() error {
		for _, addr := range addresses {
			hops, err := r.NextHops(ctx, addr)
			if err != nil {
				return err
			}
			if len(hops) != count {
				return fmt.Errorf("the router sends %s to %v, not to %d nodes", addr, hops, count)
			}
		}
		return nil
	})
}

// WaitForBFD waits until a number of BFD sessions is up.
func (r *Router) WaitForBFD(ctx context.Context, sessions int) error {
	return Until(ctx, func() error {
		out, err := r.Show(ctx, "show bfd peers brief")
		up := 0
		for field := range strings.FieldsSeq(out) {
			if field == "up" {
				up++
			}
		}
		if err == nil && up != sessions {
			err = fmt.Errorf("%d BFD sessions are up, want %d:\n%s", up, sessions, out)
		}
		return err
	})
}

// entryCounterScript counts the connections that a node takes from the router. Packets that another
// node sent through a tunnel arrive at another interface.
const entryCounterScript = `nft -f - <<END
table inet entrance {
  chain in {
    type filter hook prerouting priority -400;
    iifname eth0 %s daddr %s tcp flags & (syn|ack) == syn counter
  }
}
END`

// CountByEntryNode returns how many connections to an address entered through each node during an action.
func (s *Scenario) CountByEntryNode(
	ctx context.Context, addr netip.Addr, nodes []string, action func() error,
) (map[string]int, error) {
	family := "ip"
	if addr.Is6() {
		family = "ip6"
	}
	for _, node := range nodes {
		script := fmt.Sprintf(entryCounterScript, family, addr)
		if _, err := s.Output(ctx, node, "sh", "-c", script); err != nil {
			return nil, err
		}
	}
	err := action()
	entered := map[string]int{}
	for _, node := range nodes {
		out, errList := s.Output(ctx, node, "sh", "-c",
			"nft list table inet entrance && nft delete table inet entrance")
		if errList == nil {
			_, text, _ := strings.Cut(out, " counter packets ")
			count, _, _ := strings.Cut(text, " ")
			entered[node], errList = strconv.Atoi(count)
		}
		err = errors.Join(err, errList)
	}
	return entered, err
}
