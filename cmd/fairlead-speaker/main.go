// Command fairlead-speaker is Fairlead's agent on each node. The speakers of all nodes together elect one node to hold
// each virtual IP (VIP). That node adds the VIP to an interface, announces it to the network, and balances the
// connections with IPVS.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/cmd/internal/help"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/speaker/agent"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/version"
)

func main() { os.Exit(setup.Run(command())) }

const rootLong = `Announce virtual IPs (VIPs) from this node, and balance their connections across
the backends.

Without a command, fairlead-speaker runs the speaker. The DaemonSet
fairlead-speaker does that on each node. To set flags with Helm, use the value
speaker.extraArgs.`

const rootExample = `  fairlead-speaker --node-name n1 --failover-timeout 3s`

func command() *cobra.Command {
	var config agent.Flags
	root := &cobra.Command{
		Use:           "fairlead-speaker",
		Short:         "Announce virtual IPs (VIPs), and balance their connections",
		Long:          rootLong,
		Example:       rootExample,
		Version:       version.String(),
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := config.Validate(); err != nil {
				return err
			}
			return serve(cmd.Context(), config)
		},
	}
	root.SetUsageFunc(help.Usage)

	config.AddFlags(root.Flags())
	kube.AddLogFlags(root.PersistentFlags())
	root.AddCommand(checkCommand(), cleanupCommand(), prepareCommand(), relayCommand())
	return root
}

const prepareLong = `Load kernel modules, and create the network namespace for --placement=isolated.
The command needs more privileges than the speaker, so it runs in an init
container.`

const prepareExample = `  fairlead-speaker prepare --placement=isolated`

func prepareCommand() *cobra.Command {
	var config setup.Node
	command := &cobra.Command{
		Use:     "prepare",
		Short:   "Load kernel modules, and prepare the node",
		Long:    prepareLong,
		Example: prepareExample,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := config.Validate(); err != nil {
				return err
			}
			setup.Prepare(cmd.Context(), &config)
			return nil
		},
	}
	config.AddFlags(command.Flags())
	return command
}

const checkLong = `Check whether this node meets Fairlead's requirements. The command changes
nothing. The exit status is 1 if an item needs your action.`

const checkExample = `  kubectl -n fairlead-system exec POD -c speaker -- \
    fairlead-speaker check --proc-sys-net=/host/proc/sys/net`

func checkCommand() *cobra.Command {
	var config setup.Node
	client := kube.ClientConfig{UserAgent: "fairlead-speaker"}
	command := &cobra.Command{
		Use:     "check",
		Short:   "Check whether this node meets Fairlead's requirements",
		Long:    checkLong,
		Example: checkExample,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := config.Validate(); err != nil {
				return err
			}
			return setup.Check(cmd.Context(), &config, func(l *setup.Layers) sysctl.Finding {
				return l.CheckAPIServer(cmd.Context(), client)
			})
		},
	}

	config.AddFlags(command.Flags())
	command.Flags().StringVar(&client.Kubeconfig, "kubeconfig", "",
		"path of the speakers' kubeconfig file; if empty, the ServiceAccount of the pod is used")
	return command
}

const cleanupLong = `Remove everything that speakers have set up on this node: VIPs, IPVS services,
nftables tables and the isolated network namespace. The command also restores
the sysctls, except those that pods may depend on.

While a speaker is running on the node, the command fails and removes nothing.`

const cleanupExample = `  fairlead-speaker cleanup`

func cleanupCommand() *cobra.Command {
	var config setup.Node
	command := &cobra.Command{
		Use:     "cleanup",
		Short:   "Remove what speakers have set up on this node",
		Long:    cleanupLong,
		Example: cleanupExample,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := config.Validate(); err != nil {
				return err
			}
			if err := setup.RefuseWhileRunning(cmd.Context(), &config, cmd.Root()); err != nil {
				return err
			}
			return setup.Cleanup(cmd.Context(), &config)
		},
	}

	config.AddFlags(command.Flags())
	return command
}

const relayLong = `Run the relay that adds PROXY protocol headers for the ports that request them.
It runs next to the speaker as user 7477, and listens on TCP ports 7477 and
7478.`

func relayCommand() *cobra.Command {
	command := setup.RelayCommand()
	command.Short = "Run the relay that adds PROXY protocol headers"
	command.Long = relayLong
	command.Example = "  fairlead-speaker relay --max-connections 10000"
	return command
}
