package main

import (
	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// nodeFaults and clusterFaults describe the faults in the order of the help text.
var nodeFaults = []struct {
	kind cluster.FaultKind
	does string
}{
	{
		cluster.KillSpeaker,
		"Kill the node's speaker with SIGKILL, until start-speaker or heal",
	},
	{
		cluster.StopSpeaker,
		"Delete the Pod of the node's speaker and send SIGTERM, like an upgrade, until start-speaker or heal",
	},
	{cluster.ShutDownSpeaker, "Send the node's speaker SIGTERM and leave its Pod running, like a reboot"},
	{cluster.OrphanSpeaker, "Send the node's speaker SIGTERM after its Pod has left the DaemonSet, so that it cannot tell why it stops"},
	{cluster.StartSpeaker, "Start the node's speaker"},
	{cluster.FreezeSpeaker, "Freeze the node's speaker with SIGSTOP, until thaw-speaker or heal"},
	{cluster.ThawSpeaker, "Continue a frozen speaker"},
	{cluster.KillRelay, "Kill the node's relay with SIGKILL, until heal"},
	{cluster.StopRelay, "Stop the node's relay with SIGTERM, until heal"},
	{cluster.RestartCilium, "Restart the node's agent of Cilium, with the current ConfigMap"},
	{cluster.RestartCalico, "Restart the node's calico-node, like a rollout"},
	{cluster.RestartKubeProxy, "Restart the node's kube-proxy with SIGTERM"},
	{
		cluster.StopKubeProxy,
		"Stop the node's kube-proxy with SIGTERM, until start-kube-proxy or heal",
	},
	{cluster.StartKubeProxy, "Start the node's kube-proxy"},
	{
		cluster.PowerOff,
		"Set the node's links down, kill its processes and remove its kernel state",
	},
	{cluster.PowerOn, "Boot the node again, with its processes and pods"},
	{cluster.Boot, "Start only the kernel of a node without power, until power-on"},
	{cluster.KillPods, "Kill the servers of the node's pods, unknown to Kubernetes, until start-pods"},
	{cluster.StartPods, "Start the servers of the node's pods"},
	{cluster.Reconnect, "End all cuts of the node"},
	{cluster.CutAPI, "Drop all packets between the node and the API server"},
	{cluster.CutLAN, "Separate the node from the hosts of the LAN, but not from the API server"},
	{cluster.CutSending, "Drop all packets from the node to hosts of the LAN"},
	{cluster.CutReceiving, "Drop all packets from hosts of the LAN to the node"},
	{
		cluster.CutCarrier,
		"Unplug the node's cable, so that the API server is out of reach, too",
	},
	{cluster.PinAPI, "Lead all connections to the Service kubernetes to the node's API server"},
	{cluster.LeadStore, "Make the node's etcd member the leader"},
	{cluster.Heal, "End all faults of the node"},
}

var clusterFaults = []struct {
	kind cluster.FaultKind
	does string
}{
	{cluster.APIDown, "Kill the API server"},
	{cluster.APIUp, "Start the API server and wait until it is ready"},
	{cluster.SlowStore, "Make every write of the API server take up to 2 s"},
	{cluster.QuickStore, "End slow-store"},
	{cluster.FullStore, "Make etcd refuse writes, as when it is full"},
	{cluster.FreeStore, "End full-store"},
	{cluster.KillController, "Kill the controller replica that leads"},
	{cluster.StartController, "Start all stopped controller replicas"},
	{cluster.Upgrade, "Install today's product over --release; a speaker changes at its next start"},
}

func faultCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "fault", Short: "Inject a fault, or end one", Args: args(cobra.NoArgs), RunE: help,
	}
	for _, f := range nodeFaults {
		command.AddCommand(faultKindCommand(f.kind, string(f.kind)+" NODE", f.does,
			cobra.ExactArgs(1)))
	}
	for _, f := range clusterFaults {
		command.AddCommand(faultKindCommand(f.kind, string(f.kind), f.does, cobra.NoArgs))
	}
	return command
}

func faultKindCommand(
	kind cluster.FaultKind, use, does string, check cobra.PositionalArgs,
) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: does, Args: args(check),
		RunE: func(_ *cobra.Command, arguments []string) error {
			lab, err := cluster.NewLab()
			if err != nil {
				return err
			}
			return lab.Fault(rootContext(), kind, append(arguments, "")[0])
		},
	}
}
