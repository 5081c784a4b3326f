package setup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// preparedModules lists the kernel modules that Prepare loads after ip_vs. The kernel would load most of them on
// demand, but see ipvs.DeadlockingSchedulers. And in a container without /lib/modules, Check can tell a
// missing module only by its absence. Modules that create devices are left to the kernel.
var preparedModules = slices.Concat(schedulerModules(v1alpha1.Schedulers), nftModules, []string{"veth", "nft_limit"})

// Prepare loads kernel modules and, for an isolated datapath, creates its namespace. Prepare never
// fails: the speaker reports missing requirements, with the remedy.
func Prepare(ctx context.Context, node *Node) {
	loadIPVS(ctx)
	// modprobe also fails for built-in modules, on nodes without a list of built-in modules.
	_ = exec.CommandContext(ctx, "modprobe", append([]string{"--quiet", "--all"}, preparedModules...)...).Run()
	if node.Isolated() {
		l := &Layers{node: node}
		defer l.Close()
		fmt.Print(sysctl.Render(l.checkRequirements())) // creates the namespace
		return
	}
	// A speaker with a host datapath may not remove the namespace of an isolated datapath.
	if err := isolated.Unmount(node.namespacePath()); err != nil {
		fmt.Fprintln(os.Stderr, "fairlead-speaker prepare:", err)
	}
}
