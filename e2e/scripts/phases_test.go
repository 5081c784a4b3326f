package scripts

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// phaseLine matches what pkg/election/transition_log.go writes.
var phaseLine = regexp.MustCompile(`logger="(\w+)".* vips=\["(.*)"\] reason="(.*)" phase="(\w+)"`)

// awaitsRenewal is left out, because it appears by chance: a new holder's Lease and its renewal arrive in either order.
const awaitsRenewal = "the Lease assigns the VIP to this node, but this node has not renewed its heartbeat recently"

// printPhases prints the phases of each VIP on this node since the last time, with their reasons.
func (n *node) printPhases(out *strings.Builder) {
	logs.Lock()
	defer logs.Unlock()
	unread := logs.String()[n.logOffset:]
	n.logOffset = logs.Len()
	phases := map[string]string{}
	for _, match := range phaseLine.FindAllStringSubmatch(unread, -1) {
		node, vips, reason, phase := match[1], match[2], match[3], match[4]
		if node != n.name || reason == awaitsRenewal {
			continue
		}
		for vip := range strings.SplitSeq(vips, `","`) {
			phases[vip] += fmt.Sprintf("  %-11s %s\n", phase, reason)
		}
	}
	for _, vip := range slices.Sorted(maps.Keys(phases)) {
		fmt.Fprint(out, vip, "\n", phases[vip])
	}
}
