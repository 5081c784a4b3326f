package plan

import (
	"slices"
	"strings"
)

// FindNode returns the index of a node in a list that is sorted by name.
func FindNode(nodes []NodeInfo, name string) (index int, found bool) {
	return slices.BinarySearchFunc(nodes, name, func(node NodeInfo, name string) int { return strings.Compare(node.Name, name) })
}
