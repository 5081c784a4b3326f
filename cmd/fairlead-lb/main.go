// Command fairlead-lb is a load balancer for hosts without a Kubernetes cluster. A file lists
// virtual IPs and their backends. The hosts agree on the holder of each VIP.
package main

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/cmd/internal/help"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/standalone"
	"github.com/fairlead/fairlead/pkg/version"
)

func main() { os.Exit(setup.Run(command())) }

const rootLong = `Announce and load balance virtual IPs (VIPs) without a Kubernetes cluster.

Without a command, fairlead-lb runs the load balancer. Run it with the same
configuration file on two or more hosts in the same network. Each VIP is held by
one host, unless all hosts announce it over BGP. If that host fails, another
host typically takes over within a second, or later if you increase
failoverTimeout.

The file is reloaded when it changes, on SIGHUP, and by the reload command. If
the new file has an error, fairlead-lb logs the error and keeps the last valid
configuration. The valid entries of the new sourceRanges apply anyway, so a typo
in one of them locks its clients out. On SIGTERM or SIGINT, fairlead-lb moves
its VIPs to other hosts before it exits.`

const rootExample = `  # Check the file and this host, then run the load balancer
  fairlead-lb check
  fairlead-lb

  # Find out why a VIP does not respond
  fairlead-lb status
  fairlead-lb test 192.0.2.10`

func command() *cobra.Command {
	var config Config
	root := &cobra.Command{
		Use:           "fairlead-lb",
		Short:         "Announce and load balance virtual IPs (VIPs) without a cluster",
		Long:          rootLong,
		Example:       rootExample,
		Version:       version.String(),
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return serve(cmd.Context(), config) },
	}
	root.SetUsageFunc(help.Usage)

	config.addFlags(root.Flags())
	config.Node.IdleTimeout.AddFlag(root.Flags())
	config.Node.AddTickleFlag(root.Flags())
	root.PersistentFlags().StringVar(&config.File, "config", "", "path to the configuration file (lb.yaml or alive.yaml). "+
		"Defaults to the first existing file of "+strings.Join(standalone.DefaultFiles, " and "))
	root.PersistentFlags().StringVar(&config.Node.StateDir, "state-dir", "/run/fairlead-lb",
		"directory on the host for state that is kept across restarts")
	root.PersistentFlags().StringVar(&config.Node.ProcSysNet, "proc-sys-net", "/proc/sys/net",
		"path to a writable mount of the host's /proc/sys/net. Set it in a container, where /proc/sys is read-only")
	kube.AddLogFlags(root.PersistentFlags())

	help.AddGroup(root, "Troubleshooting Commands", statusCommand(&config), testCommand(&config), checkCommand(&config))
	help.AddGroup(root, "Maintenance Commands", moveCommand(&config), reloadCommand(&config), cleanupCommand(&config))
	help.AddGroup(root, "Setup Commands", convertCommand(), unitCommand(), manifestCommand(), prepareCommand(&config))
	root.AddCommand(relayCommand(), manCommand())
	return root
}

var moveLong = version.LinkDocs(`Move a VIP to another host. Run the command on the host that holds the VIP. HOST
is a name that fairlead-lb status lists. Without it, fairlead-lb chooses the
host. The command does not wait for the move to finish. A VIP that is announced
only by BGP cannot be moved.

Open connections to servers on this host break. Connections to other backends
usually survive with the default scheduler, mh. For the exceptions, see
docs/tasks/standalone.md#limits.`)

const moveExample = `  # Move a VIP to host lb2, and check the result
  fairlead-lb move 192.0.2.10 lb2
  fairlead-lb status`

func moveCommand(config *Config) *cobra.Command {
	return &cobra.Command{
		Use:     "move VIP [HOST]",
		Short:   "Move a VIP from this host to another host",
		Long:    moveLong,
		Example: moveExample,
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			host := ""
			if len(args) > 1 {
				host = args[1]
			}
			return move(cmd.Context(), cmd.OutOrStdout(), config.Node.StateDir, args[0], host)
		},
	}
}

const prepareLong = `Load the required kernel modules on this host. Use this command when fairlead-lb
runs in a container that is not allowed to load modules.`

const prepareExample = `  fairlead-lb prepare`

func prepareCommand(config *Config) *cobra.Command {
	return &cobra.Command{
		Use:     "prepare",
		Short:   "Load the required kernel modules",
		Long:    prepareLong,
		Example: prepareExample,
		Args:    cobra.NoArgs,
		Run:     func(cmd *cobra.Command, _ []string) { setup.Prepare(cmd.Context(), config.host()) },
	}
}

const cleanupLong = `Remove the VIPs, IPVS services and nftables table of fairlead-lb from this host.
The command also restores the sysctls, except those that containers may depend
on. If a Kubernetes speaker uses this host, all sysctls stay.

Stop fairlead-lb first. While it is running, the command fails and removes
nothing.`

const cleanupExample = `  systemctl stop fairlead-lb
  fairlead-lb cleanup`

func cleanupCommand(config *Config) *cobra.Command {
	cleanup := &cobra.Command{
		Use:     "cleanup",
		Short:   "Remove what fairlead-lb has set up on this host",
		Long:    cleanupLong,
		Example: cleanupExample,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := setup.RefuseWhileRunning(cmd.Context(), config.host(), cmd.Root()); err != nil {
				return err
			}
			return setup.Cleanup(cmd.Context(), config.host())
		},
	}
	cleanup.Flags().BoolVar(&config.Node.Cautious, "cautious", false,
		"do not restore sysctls or the IPVS timeout, and exit with an error if another program, such as keepalived, "+
			"may now be using the IPVS services")
	return cleanup
}

const relayLong = `Run the relay that adds PROXY protocol headers for the ports that request them.
It runs next to fairlead-lb as user 7477, and listens on TCP ports 7477 and
7478. To print its systemd unit, run fairlead-lb unit --relay.`

func relayCommand() *cobra.Command {
	command := setup.RelayCommand()
	command.Short = "Run the relay that adds PROXY protocol headers"
	command.Long = relayLong
	command.Example = "  fairlead-lb relay --max-connections 10000"
	return command
}
