package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// balancerNodes are the nodes of fairlead-lb in the failover benchmarks.
var balancerNodes = []string{"n6", "n7"}

// balancerContender is fairlead-lb on two nodes.
type balancerContender struct {
	*scenario.Scenario
	b         *testing.B
	addr      netip.Addr
	text      string // the file with the VIP
	balancers map[string]*scenario.Balancer
}

func newBalancerContender(b *testing.B, s *scenario.Scenario) *balancerContender {
	b.Helper()
	var own []string
	for _, node := range balancerNodes {
		own = append(own, s.HostAddress(b, node, true).String())
	}
	c := &balancerContender{
		Scenario: s, b: b, addr: netip.MustParseAddr("10.87.241.9"),
		balancers: map[string]*scenario.Balancer{},
	}
	c.text = fmt.Sprintf(`hosts: [%s]
vips:
- address: %s
  frontends:
  - port: 80
    backends: {addresses: [%s], port: %d}
    healthCheck: {type: TCP}
`, strings.Join(own, ", "), c.addr, s.HostAddress(b, failoverServer, true), failoverPort)
	for _, node := range balancerNodes {
		c.balancers[node] = s.StartBalancerForTest(b, node, "/run/lb.yaml", c.text)
	}
	_, err := c.holder(withTimeout(b.Context(), b), "")
	must(b, err)
	return c
}

func (*balancerContender) String() string            { return "fairlead-lb" }
func (c *balancerContender) addresses() []netip.Addr { return []netip.Addr{c.addr} }

func (*balancerContender) supports(failure failure) bool { return !failure.speakersOnly }

// holder reads the logs, because commands on the nodes would disturb the measurement.
func (c *balancerContender) holder(ctx context.Context, not string) (holder string, err error) {
	err = scenario.Until(ctx, func() error {
		for node, balancer := range c.balancers {
			log := balancer.Log()
			taken := strings.LastIndex(log, "Taking VIP")
			if node != not && taken > strings.LastIndex(log, "Releasing VIP") {
				holder = node
				return nil
			}
		}
		return errors.New("no node has the VIP")
	})
	return holder, err
}

func (c *balancerContender) inject(ctx context.Context, failure failure, node string) error {
	if failure.signal != 0 {
		return c.balancers[node].Terminate(ctx, failure.signal)
	}
	return failure.inject(ctx, c.Scenario, node)
}

// repair returns when both hosts hear each other again.
func (c *balancerContender) repair(ctx context.Context, failure failure, node string) error {
	if failure.signal == 0 {
		if err := failure.repair(ctx, c.Scenario, node); err != nil {
			return err
		}
	} else {
		c.balancers[node] = c.StartBalancerForTest(c.b, node, "/run/lb.yaml", c.text)
	}
	return scenario.Until(ctx, func() error {
		for _, node := range balancerNodes {
			out, err := c.Output(ctx, node, "fairlead-lb", "status", "-o", "json")
			var status standalone.Status
			err = errors.Join(err, json.Unmarshal([]byte(out), &status))
			isHeard := func(host standalone.HostStatus) bool { return !host.This && host.Heard && host.SameFile }
			if err != nil || !slices.ContainsFunc(status.Hosts, isHeard) {
				return errors.Join(fmt.Errorf("%s does not hear the other host:\n%s", node, out),
					err)
			}
		}
		return nil
	})
}
