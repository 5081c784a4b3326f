// Command fairlead-lb is a load balancer for hosts without a Kubernetes cluster. A file lists
// virtual IPs and their backends. The hosts agree on the holder of each VIP.
package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/standalone"
	"github.com/fairlead/fairlead/pkg/version"
)

func main() { os.Exit(setup.Run(command())) }

func command() *cobra.Command {
	var config Config
	root := &cobra.Command{
		Use:   "fairlead-lb",
		Short: "Holds, announces and balances the virtual IPs of a file, without a Kubernetes cluster",
		Long: `Holds, announces and balances the virtual IPs of a file, without a Kubernetes cluster.

Run the program with the same file on two or more hosts of a network. One host has each VIP, unless
all announce it by BGP. If that host dies, another host has the VIP within a second, or later with
a longer failoverTimeout.

The program reads the file again when the file changes, and after the signal HUP. If the file has
an error then, the log names it, and the last valid content stays in force. After the signals TERM
and INT the VIPs move to other hosts before the program exits.`,
		Version:       version.String(),
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return serve(cmd.Context(), config) },
	}
	config.addFlags(root.Flags())
	config.Node.IdleTimeout.AddFlag(root.Flags())
	config.Node.AddTickleFlag(root.Flags())
	root.PersistentFlags().StringVar(&config.File, "config", "", "file with the VIPs, an lb.yaml or an "+
		"alive.yaml; if empty, the first that exists of "+fmt.Sprint(standalone.DefaultFiles))
	root.PersistentFlags().StringVar(&config.Node.StateDir, "state-dir", "/run/fairlead-lb",
		"directory of the host for state that outlives the program")
	root.PersistentFlags().StringVar(&config.Node.ProcSysNet, "proc-sys-net", "/proc/sys/net",
		"writable mount of the host's /proc/sys/net (the mount of a container is read-only)")
	kube.AddLogFlags(root.PersistentFlags())
	root.AddCommand(statusCommand(&config), testCommand(&config), moveCommand(&config), checkCommand(&config),
		cleanupCommand(&config), prepareCommand(&config), convertCommand(), manifestCommand(),
		unitCommand(), manCommand(), setup.RelayCommand())
	return root
}

func moveCommand(config *Config) *cobra.Command {
	return &cobra.Command{
		Use:   "move VIP [HOST]",
		Short: "Moves a VIP from this host to another host; run it on the host that has the VIP",
		Args:  cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			host := ""
			if len(args) > 1 {
				host = args[1]
			}
			return move(cmd.Context(), cmd.OutOrStdout(), config.Node.StateDir, args[0], host)
		},
	}
}

func prepareCommand(config *Config) *cobra.Command {
	return &cobra.Command{
		Use:   "prepare",
		Short: "Loads the kernel modules, for a container that may not do so itself",
		Args:  cobra.NoArgs,
		Run:   func(cmd *cobra.Command, _ []string) { setup.Prepare(cmd.Context(), config.host()) },
	}
}

func cleanupCommand(config *Config) *cobra.Command {
	cleanup := &cobra.Command{
		Use: "cleanup",
		Short: "Removes all state of fairlead-lb from this host: VIPs, IPVS services and the nftables " +
			"table; restores sysctls, except beside a speaker. Refuses while fairlead-lb runs on the host",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := setup.RefuseWhileRunning(cmd.Context(), config.host(), cmd.Root()); err != nil {
				return err
			}
			return setup.Cleanup(cmd.Context(), config.host())
		},
	}
	cleanup.Flags().BoolVar(&config.Node.Cautious, "cautious", false,
		"leave the sysctls and the IPVS timeout, and refuse if another program may have taken over the IPVS services of a VIP")
	return cleanup
}
