package main

import (
	"net"
	"strconv"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/election/liveness"
	"github.com/fairlead/fairlead/pkg/speaker/deadnodes"
)

// newPinger returns nil with --no-node-ping. A node that misses pings is also asked at both ports of its
// speaker. peers may be nil.
func newPinger(config Config, peers *liveness.Monitor, notify func()) *nodeping.Pinger {
	if config.NoNodePing {
		return nil
	}
	var checks []nodeping.Check
	if peers != nil {
		checks = append(checks, deadnodes.LivenessCheck(peers))
	}
	_, text, _ := net.SplitHostPort(config.MetricsAddress) // the metrics server reports a bad address
	port, err := strconv.ParseUint(text, 10, 16)
	if err == nil && port != 0 {
		checks = append(checks, nodeping.TCP(uint16(port)))
	}
	return nodeping.New(nodeping.Config{Notify: notify, Checks: checks, NeighbourLimit: sysctl.NeighbourLimit})
}
