package nodeping

import (
	"cmp"
	"slices"
	"strings"
)

// Path is a network path to another node, such as to its node addresses or to its pod network. Each path is pinged
// separately, and can be dead while the node's other paths work.
type Path struct {
	Node string
	To   Destination
}

// Destination says which address of a node a Path leads to.
type Destination int

// The destinations of a Path.
const (
	// ToNode leads to the node's primary IP addresses.
	ToNode Destination = iota
	// ToPods leads to the next hop of the route to the node's pods: an address in a second network, or in an overlay.
	ToPods
	// ToPrimaryIP is the path of tunneled packets and of connections to NodePorts. It leads to the same addresses as ToNode,
	// but an answer through the pod network does not prove that it works.
	ToPrimaryIP
)

// Compare sorts paths by node.
func (p Path) Compare(other Path) int {
	return cmp.Or(strings.Compare(p.Node, other.Node), cmp.Compare(p.To, other.To))
}

// Result lists the network paths to other nodes that do not answer pings, sorted by Path.Compare. All other paths
// answer, or are not pinged.
type Result struct {
	// Dead lists the paths that have stopped answering, or whose node is shutting down or booting.
	Dead []Path
	// Unknown lists the paths for which pings cannot tell whether they work: they have never answered, a firewall drops
	// the pings, or they are not pinged because the kernel's neighbour table is too small.
	Unknown []Path
	// Booted names the nodes that seem to have rebooted: after a time without answers their kernel responds again, but
	// reports that the speaker's port is closed.
	Booted []string
	// Revived becomes true, and stays true, once the number of dead paths has decreased. So a caller learns of a
	// recovery even if it missed the Result in which the path was dead.
	Revived bool
}

// Verdict is what a Result says about one Path.
type Verdict int

// The verdicts. NoFault means that the path answers or is not pinged. Unknown and Dead correspond to the fields of
// Result.
const (
	NoFault Verdict = iota
	Unknown
	Dead
)

// Of returns the verdict on a path. A nil Result returns NoFault.
func (r *Result) Of(path Path) Verdict {
	if r == nil {
		return NoFault
	}
	if _, found := slices.BinarySearchFunc(r.Dead, path, Path.Compare); found {
		return Dead
	}
	if _, found := slices.BinarySearchFunc(r.Unknown, path, Path.Compare); found {
		return Unknown
	}
	return NoFault
}
