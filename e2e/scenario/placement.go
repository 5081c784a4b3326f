package scenario

import (
	"context"
	"fmt"
	"strings"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// isolatedNamespace is the path of the network namespace of an isolated datapath.
const isolatedNamespace = "/run/fairlead/netns"

// Isolated reports whether a node has an isolated datapath.
func Isolated(ctx context.Context, c cluster.Cluster, node string) (bool, error) {
	out, err := c.Output(ctx, node, "sh", "-c",
		"if [ -e "+isolatedNamespace+" ]; then echo isolated; fi")
	return strings.TrimSpace(out) == "isolated", err
}

// InAllNamespaces returns a shell command that runs a command on a node and, for an isolated datapath,
// also in its network namespace.
func InAllNamespaces(command string) string {
	return fmt.Sprintf("%s; if [ -e %s ]; then nsenter --net=%s sh -c '%s'; fi",
		command, isolatedNamespace, isolatedNamespace, command)
}
