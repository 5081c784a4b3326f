package sysctl

import (
	"fmt"
	"testing"
)

func TestCountersHaveTheNamesOfNstat(t *testing.T) {
	counters := map[string]int64{}
	parseCounters("Ip: Forwarding FragFails\nIp: 1 7\nTcpExt: ListenDrops\nTcpExt: 3\nIp6InNoRoutes \t5\n", counters)
	if got := fmt.Sprint(counters); got != "map[Ip6InNoRoutes:5 IpForwarding:1 IpFragFails:7 TcpExtListenDrops:3]" {
		t.Errorf("the counters are %s", got)
	}
}
