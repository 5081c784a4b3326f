package stories

import (
	"maps"
	"net/netip"
	"slices"
	"time"
)

// The bounds of docs/develop/election.md for two holders. With one cause the old holder stops its gratuitous ARP after 3 s,
// and serves for 4 s more. The longest bound is for a speaker that is gone, and for holders without peer keepalives.
const overlapAlone, overlapMost = 7 * second, 33 * second

// checkHoldersAndARP wants two holders only within the manual's bounds, and no more ARP than the switch tolerates.
func (j *judge) checkHoldersAndARP() {
	link := j.stage.Link()
	if j.oneCause && j.site.Switch == "counts-arp" && link.ARPRate > j.toleratedARP() {
		j.reportViolation("link", "a node has sent %d ARP packets within a second, so the switch shuts its port", link.ARPRate)
	}
	maps.DeleteFunc(j.twoHoldersSince, func(addr netip.Addr, _ time.Duration) bool { return len(j.nodesOnLink(link.Holders[addr])) < 2 })
	for addr, holders := range link.Holders {
		if len(holders) > 1 {
			j.checkOverlap(addr, j.nodesOnLink(holders))
		}
	}
}

// nodesOnLink returns those of some nodes that are on the client's link.
func (j *judge) nodesOnLink(nodes []string) []string {
	return slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !j.onLink(node) })
}

func (j *judge) checkOverlap(addr netip.Addr, holders []string) {
	if len(holders) < 2 {
		return
	}
	if _, known := j.twoHoldersSince[addr]; !known {
		j.twoHoldersSince[addr] = j.now
	}
	bound := overlapMost
	if j.oneCause {
		bound = overlapAlone
	}
	since := j.twoHoldersSince[addr]
	if j.now > max(since, j.changedAt)+bound+j.slack { // the times of successive changes add up
		j.reportViolation("link", "%v have all had %v for %v", holders, addr, j.now-since)
	}
}
