package node

import (
	"context"
	"fmt"
	"os"
	"os/exec"

	"github.com/fairlead/fairlead/pkg/host"
	"github.com/fairlead/fairlead/pkg/isolated"
)

// modules lists the kernel modules of the datapath, apart from ip_vs.
var modules = []string{"ip_vs_mh", "nf_conntrack", "nf_tables", "veth"}

// Prepare loads kernel modules and, for an isolated datapath, creates its namespace. Prepare never
// fails: the speaker reports missing requirements, with the remedy.
func Prepare(ctx context.Context, node *Node) {
	loadIPVS(ctx)
	// modprobe also fails for built-in modules, on nodes without a list of built-in modules.
	_ = exec.CommandContext(ctx, "modprobe", append([]string{"--quiet", "--all"}, modules...)...).Run()
	if node.Isolated() {
		l := &Layers{node: node}
		defer l.Close()
		fmt.Print(host.Render(l.require())) // creates the namespace
		return
	}
	// A speaker with a host datapath may not remove the namespace of an isolated datapath.
	if err := isolated.Unmount(node.space()); err != nil {
		fmt.Fprintln(os.Stderr, "fairlead-speaker prepare:", err)
	}
}
