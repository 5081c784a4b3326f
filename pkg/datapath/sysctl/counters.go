package sysctl

import (
	"os"
	"strconv"
	"strings"
)

// Conntrack returns the number of conntrack entries in the calling thread's network namespace, and their limit. Both
// are 0 if the sysctls cannot be read.
func Conntrack() (entries, limit int) {
	return readNumber("netfilter/nf_conntrack_count"), readNumber("netfilter/nf_conntrack_max")
}

// NeighbourLimit returns the size of the smaller neighbour table, for ARP or NDP. All network namespaces share the
// tables, but only the host's namespace has the sysctls with their sizes. In other namespaces the result is 0.
func NeighbourLimit() int {
	arp := readNumber("ipv4/neigh/default/gc_thresh3")
	if ndp := readNumber("ipv6/neigh/default/gc_thresh3"); ndp > 0 {
		return min(arp, ndp)
	}
	return arp
}

// readNumber returns the value of a sysctl below net, or 0.
func readNumber(path string) int {
	text, _ := os.ReadFile("/proc/sys/net/" + path)
	number, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return number
}

// Counters returns the counters of IP and TCP in the calling thread's network namespace, by their names in nstat.
func Counters() map[string]int64 {
	counters := map[string]int64{}
	for _, file := range []string{"snmp", "netstat", "snmp6"} {
		text, _ := os.ReadFile("/proc/thread-self/net/" + file) // snmp6 is missing if IPv6 is disabled
		parseCounters(string(text), counters)
	}
	return counters
}

// parseCounters parses both formats of counters in /proc/net: one name and value per line (snmp6), or a line of names
// followed by a line of values (snmp and netstat).
func parseCounters(text string, counters map[string]int64) {
	var names []string
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}

		group, inPairs := strings.CutSuffix(fields[0], ":")
		switch {
		case !inPairs:
			counters[fields[0]], _ = strconv.ParseInt(fields[1], 10, 64)
		case len(names) == len(fields) && names[0] == fields[0]:
			for i := 1; i < len(fields); i++ {
				counters[group+names[i]], _ = strconv.ParseInt(fields[i], 10, 64)
			}
		default:
			names = fields
		}
	}
}
