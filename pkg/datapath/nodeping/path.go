package nodeping

import (
	"cmp"
	"slices"
	"strings"
)

// Path is one way to a node. Each path is pinged and judged by itself.
type Path struct {
	Node string
	To   Destination
}

// Destination says which address of a node a Path leads to.
type Destination int

// The destinations of a Path.
const (
	// ToNode leads to the node's first addresses.
	ToNode Destination = iota
	// ToPods leads to the next hop of the route to the node's pods: an address in a second network, or in an overlay.
	ToPods
	// ToTunnels leads to the first addresses, too. But a backend that answers through the pod network does not count for it.
	ToTunnels
)

// Compare sorts paths by node.
func (p Path) Compare(other Path) int {
	return cmp.Or(strings.Compare(p.Node, other.Node), cmp.Compare(p.To, other.To))
}

// Result has the paths that do not answer, in order. All other paths answer, or are not pinged.
type Result struct {
	// Dead paths have stopped answering, or their node shuts down or boots.
	Dead []Path
	// Unknown paths may work: they have never answered, a firewall drops the pings, or the
	// neighbour table has no room for them.
	Unknown []Path
	// Booted names the nodes that have returned from silence, and whose kernels refuse the ports of their speakers.
	Booted []string
	// Revived says that a path has come back at some time, even if the caller has missed the Result in which it was dead.
	Revived bool
}

// Verdict is what a Result says about one Path.
type Verdict int

// NoFault stands for a path that answers, and for one that is not pinged.
const (
	NoFault Verdict = iota
	Unknown
	Dead
)

// Of returns the verdict on a path. A nil Result knows no fault.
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
