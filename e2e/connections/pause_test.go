package connections

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"k8s.io/utils/ptr"

	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/pkg/election"
)

// pauseModes has one mode for each column of the manual's table. A paused holder must react within about a second, and all nodes
// of a lab share one CPU. With all modes, their reconciles take several seconds.
var pauseModes = layer2ModesNamed("masquerade", "transparent", "local", "direct", "service-proxy", "proxy-protocol")

func layer2ModesNamed(names ...string) []mode {
	return slices.DeleteFunc(slices.Clone(layer2Modes), func(m mode) bool { return !slices.Contains(names, m.name) })
}

// TestPause needs a quiet machine.
func TestPause(t *testing.T) {
	r := layer2SiteWith(t, pauseModes)
	r.awaitTunnels()
	r.play([]operation{{"holder paused", pauseHolder}})
}

// TestPauseWithDefaults needs a lab with the default failover timeout, and has so few VIPs that it can run in CI.
func TestPauseWithDefaults(t *testing.T) {
	r := layer2SiteWith(t, layer2ModesNamed("masquerade", "transparent", "local"))
	r.failoverTimeout = election.DefaultFailoverTimeout
	r.awaitTunnels()
	r.play([]operation{{"holder paused", pauseUntilFailover}})
}

// awaitTunnels waits until outside clients reach all pods with Transparent. Just after a Service is created, the holder gives the
// connections of a pod whose tunnel is not open yet to other pods. A move would reset them, as after any change of the pods.
func (r *run) awaitTunnels() {
	r.t.Helper()
	r.until(func() error {
		r.reconnect()
		o := r.order(false, nil)
		for _, row := range o.rows {
			if reached := o.report[row.target.Name].Open; isTransparent(row) && !isInternal(row) && len(reached) < len(nodes) {
				return fmt.Errorf("%s reaches only %v", row.target.Name, reached)
			}
		}
		return nil
	})
}

// pauseHolder lets the holder's switch port pass nothing, as for a paused virtual machine. The first pause is shorter than this
// lab's failover timeout, and the second is longer.
func pauseHolder(r *run) {
	r.pausePort("n1", 1600*time.Millisecond)
	r.checkUntil("the holder has paused", recovered())
	pauseUntilFailover(r)
}

func pauseUntilFailover(r *run) {
	epoch := r.epochOf("n1")
	r.until(func() error {
		if r.pausePort("n1", r.failoverTimeout+600*time.Millisecond); r.epochOf("n1") == epoch {
			return errors.New("no standby has marked n1 as failed during its pause")
		}
		return nil
	})
	r.awaitMove()
	r.checkUntil("it has returned just after a failover", recovered(), shortPause...)
}

// The kernel ends the pause, because the commands of a busy lab take longer than a holder has for its return.
const pauseRules = `table bridge pause {
	set ports { type ifname; flags timeout; elements = { %q timeout %dms }; }
	chain from { type filter hook prerouting priority 0; iifname @ports drop; }
	chain toward { type filter hook postrouting priority 0; oifname @ports drop; }
}`

// pausePort drops all packets from and to a node for some time, and returns a second later.
func (r *run) pausePort(node string, duration time.Duration) {
	r.t.Helper()
	_, err := r.Output(r.ctx, topology.Fabric, "nft", fmt.Sprintf(pauseRules, topology.Port(node), duration.Milliseconds()))
	r.must(err)
	time.Sleep(duration + time.Second)
	r.shell(topology.Fabric, "nft delete table bridge pause")
}

// epochOf returns the identity in a node's heartbeat, or "" if a peer has marked the node as failed.
func (r *run) epochOf(node string) string {
	r.t.Helper()
	heartbeat, err := r.Heartbeat(r.ctx, node)
	r.must(err)
	return ptr.Deref(heartbeat.Spec.HolderIdentity, "")
}
