package main

import (
	"net"
	"strconv"

	"github.com/fairlead/fairlead/pkg/neighbours"
	"github.com/fairlead/fairlead/pkg/ping"
)

// newPinger returns nil with --no-node-ping. A node that misses pings is also asked at both ports of its
// speaker. peers may be nil.
func newPinger(config Config, peers *neighbours.Neighbours, notify func()) *ping.Pinger {
	if config.NoNodePing {
		return nil
	}
	var checks []ping.Check
	if peers != nil {
		checks = append(checks, peers.Answers)
	}
	_, text, _ := net.SplitHostPort(config.MetricsAddress) // the metrics server reports a bad address
	port, err := strconv.ParseUint(text, 10, 16)
	if err == nil && port != 0 {
		checks = append(checks, ping.TCP(uint16(port)))
	}
	return ping.New(ping.Config{Notify: notify, Checks: checks})
}
