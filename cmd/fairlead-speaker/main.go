// Command fairlead-speaker is Fairlead's agent on each node. The speakers of all nodes together elect one node to hold
// each virtual IP (VIP). That node adds the VIP to an interface, announces it to the network, and balances the
// connections with IPVS.
package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/speaker/agent"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/version"
)

func main() { os.Exit(setup.Run(command())) }

func command() *cobra.Command {
	var config agent.Flags
	root := &cobra.Command{
		Use:           "fairlead-speaker",
		Short:         "Announces virtual IPs from this node, and balances their connections across the backends",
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
	config.AddFlags(root.Flags())
	kube.AddLogFlags(root.PersistentFlags())
	root.AddCommand(prepareCommand(), checkCommand(), cleanupCommand(), setup.RelayCommand())
	return root
}

func prepareCommand() *cobra.Command {
	var config setup.Node
	command := &cobra.Command{
		Use: "prepare",
		Short: "Loads kernel modules and creates the network namespace for --placement=isolated. Needs more privileges than the " +
			"speaker",
		Args: cobra.NoArgs,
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

func checkCommand() *cobra.Command {
	var config setup.Node
	client := kube.ClientConfig{UserAgent: "fairlead-speaker"}
	command := &cobra.Command{
		Use: "check",
		Short: "Checks whether this node meets Fairlead's requirements, without changing anything. Exits with status 1 if an item " +
			"needs your action",
		Args: cobra.NoArgs,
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

func cleanupCommand() *cobra.Command {
	var config setup.Node
	command := &cobra.Command{
		Use: "cleanup",
		Short: "Removes everything that speakers have set up on this node (VIPs, IPVS services, nftables tables and the isolated " +
			"network namespace), and restores sysctls. Fails if a speaker is running on the node",
		Args: cobra.NoArgs,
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
