package speaker

import (
	"context"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/speaker/peers"
)

// findFailedNodes returns those of the given nodes that have been out of contact for some time, and do not respond now.
// Any goroutine may call it.
//
// The list of dead nodes cannot tell that. It omits nodes without serving backends, and includes nodes whose pods may
// still finish their connections, as in a shutdown or after a short outage.
func (b *backends) findFailedNodes(ctx context.Context, nodes []string) map[string]bool {
	c := &b.config
	if c.Pinger == nil {
		return nil
	}
	table := peers.Build(peers.Input{Self: c.Node, Nodes: c.Cluster.Nodes(), Status: c.Elector.Status()}, nil)
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return !table.MayHaveFailed(node) })

	isSilent := make([]bool, len(nodes))
	var checks sync.WaitGroup
	for i, node := range nodes {
		checks.Go(func() { isSilent[i] = c.Pinger.IsSilent(ctx, node, kube.NodeAddresses(table.Node(node))) })
	}
	checks.Wait()

	failed := map[string]bool{}
	for i, node := range nodes {
		failed[node] = isSilent[i]
	}
	return failed
}
