package agent

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
)

// Flags is the command line of the speaker.
type Flags struct {
	Kube           kube.ClientConfig
	Node           string
	Namespace      string
	MetricsAddress string
	PprofAddress   string
	Traffic        setup.TrafficMetrics
	NodeIPs        []string
	OnAPIOutage    string
	OnStop         string
	GossipPort     int
	Candidates     int
	NoTunnelProbes bool
	NoNodePing     bool
	Host           setup.Node

	FailoverTimeout     time.Duration
	NoConflictDetection bool
	NoOutlierDetection  bool
}

// Values of --on-stop.
const (
	onStopAuto     = "Auto"
	onStopHandOver = "HandOver"
)

// ParseFlags reads and validates a command line.
func ParseFlags(args ...string) (Flags, error) {
	var f Flags
	set := pflag.NewFlagSet("fairlead-speaker", pflag.ContinueOnError)
	f.AddFlags(set)
	if err := set.Parse(args); err != nil {
		return f, err
	}
	return f, f.Validate()
}

// AddFlags adds the flags with their defaults.
func (f *Flags) AddFlags(flags *pflag.FlagSet) {
	f.Kube.UserAgent = "fairlead-speaker"
	f.Kube.AddFlags(flags)
	flags.StringVar(&f.Node, "node-name", "", "name of the Node object of this node (required)")
	flags.StringVar(&f.Namespace, "namespace", "fairlead-system",
		"namespace of the speakers' Leases")
	f.addMetricsFlags(flags)
	flags.StringVar(
		&f.OnAPIOutage,
		"on-api-outage",
		string(election.Hold),
		"VIPs of this node during an outage of the API server: "+
			"Hold (keep them until another node answers for them, and take over from dead nodes) or Release",
	)
	flags.StringVar(
		&f.OnStop,
		"on-stop",
		onStopAuto,
		"VIPs of this node when the speaker stops: Auto (keep them half a minute for the "+
			"node's next speaker, or hand them over if the node shuts down or is cordoned, not Ready or in maintenance; "+
			"the only living candidate keeps them two minutes unless it shuts down) "+
			"or HandOver (always hand them over)",
	)
	flags.IntVar(
		&f.GossipPort,
		"gossip-port",
		7475,
		"UDP port on which speakers exchange peer keepalives and tunnel probes, the same on all "+
			"nodes; 0 turns both off: speakers detect failures only through Leases, and use tunnels untried",
	)
	flags.IntVar(&f.Candidates, "candidates", 16,
		"number of nodes that take part in the election for a pool, the same on all nodes; the other speakers rest. "+
			"0 lets all speakers take part")
	flags.BoolVar(&f.NoTunnelProbes, "no-tunnel-trial", false,
		"take packets in tunnels without trying them: if something drops them, connections hang")
	flags.BoolVar(&f.NoNodePing, "no-node-ping", false,
		"do not ping the nodes of backends and BGP announcers: a dead node's backends get connections until Kubernetes or a health check notices")
	f.addLinkFlags(flags)
	kube.AddRetiredFlags(flags)
	f.Host.AddFlags(flags)
	f.Host.AddTickleFlag(flags)
}

// addMetricsFlags adds the flags of the HTTP servers.
func (f *Flags) addMetricsFlags(flags *pflag.FlagSet) {
	flags.StringVar(
		&f.MetricsAddress,
		"metrics-address",
		fmt.Sprintf(":%d", setup.SpeakerMetricsPort),
		"host:port of /metrics, /healthz and /readyz; "+
			"without a host the speaker listens on --node-ips and loopback",
	)
	flags.StringSliceVar(
		&f.NodeIPs,
		"node-ips",
		nil,
		"comma-separated addresses of this node (in a pod: fieldRef status.hostIPs); "+
			"if empty, --metrics-address listens on all addresses",
	)
	f.Traffic.AddFlag(flags)
	kube.AddPprofFlag(flags, &f.PprofAddress)
}

// addLinkFlags adds the flags that suit the speaker to its switches and its hypervisor.
func (f *Flags) addLinkFlags(flags *pflag.FlagSet) {
	flags.DurationVar(&f.FailoverTimeout, "failover-timeout", election.DefaultFailoverTimeout,
		"how long a holder may be silent before other nodes take its VIPs, the same on all nodes; "+
			"raise it above the longest pause of a virtual machine or a bond")
	flags.BoolVar(&f.NoConflictDetection, "no-conflict-detection", false,
		"ignore hosts outside the cluster that answer ARP or NDP for a VIP, such as a router with proxy ARP")
	flags.BoolVar(&f.NoOutlierDetection, "no-outlier-detection", false, "neither probe nor eject the backends at which connections of clients fail")
}

// Validate names the first value that cannot work.
func (f *Flags) Validate() error {
	if f.Node == "" {
		return errors.New("--node-name is empty: pass the name of this node's Node object " +
			"(in a pod: fieldRef spec.nodeName)")
	}
	if f.OnAPIOutage != string(election.Hold) && f.OnAPIOutage != string(election.Release) {
		return fmt.Errorf("--on-api-outage is %q: set it to %s or %s", f.OnAPIOutage, election.Hold,
			election.Release)
	}
	if f.OnStop != onStopAuto && f.OnStop != onStopHandOver {
		return fmt.Errorf("--on-stop is %q: set it to %s or %s", f.OnStop, onStopAuto,
			onStopHandOver)
	}
	if f.GossipPort < 0 || f.GossipPort > 65535 {
		return fmt.Errorf(
			"--gossip-port=%d: set it to 1 to 65535, for example 7475, or to 0 for none",
			f.GossipPort,
		)
	}
	if f.FailoverTimeout < election.MinFailoverTimeout || f.FailoverTimeout > election.MaxFailoverTimeout {
		return fmt.Errorf("--failover-timeout=%v: set it to between %v and %v, for example 3s",
			f.FailoverTimeout, election.MinFailoverTimeout, election.MaxFailoverTimeout)
	}
	if f.Candidates != 0 && f.Candidates < plan.MinRosterSize {
		return fmt.Errorf("--candidates=%d: set it to %d or more, for example 16, or to 0 for all nodes", f.Candidates, plan.MinRosterSize)
	}
	if err := f.Host.Validate(); err != nil {
		return err
	}
	return f.Kube.Validate()
}
