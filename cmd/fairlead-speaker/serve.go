package main

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/announce/pmtu"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/tunnelprobe"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/liveness"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/version"
)

// cleanupTimeout limits the removal of all state. The release of the VIPs and the removal together
// take less than the pod's termination grace period.
const cleanupTimeout = 10 * time.Second

// serve runs a speaker until the context ends. If Fairlead is being uninstalled, serve then
// removes all state from the node, because no speaker will follow.
func serve(ctx context.Context, config Config) error {
	logger := klog.FromContext(ctx).WithValues("node", config.Node)
	ctx = klog.NewContext(ctx, logger)
	logger.Info("Starting the speaker", "version", version.String())
	setup.RelaxTimers()
	installation := &kube.Installation{}
	defer config.Host.RecordTunnelFailures(nil)
	if err := runSpeaker(ctx, config, installation); err != nil || !installation.Removed() {
		return err
	}
	logger.Info("Fairlead is being uninstalled, removing all state from this node")
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return setup.Cleanup(ctx, &config.Host)
}

// runSpeaker runs a speaker until ctx ends and the speaker has released its VIPs.
func runSpeaker(ctx context.Context, config Config, installation *kube.Installation) error {
	logger := klog.FromContext(ctx)
	layers, err := setup.Open(&config.Host)
	if err != nil {
		return err
	}
	defer layers.Close()
	if err := layers.LeaveOther(ctx); err != nil {
		return err
	}
	registry := kube.NewRegistry()
	clients, leaseClients, err := newClients(config.Kube)
	if err != nil {
		return err
	}
	recorder, err := kube.NewEventRecorder(ctx, clients.Core, "fairlead-speaker", config.Node)
	if err != nil {
		return err
	}
	defer recorder.Close()

	var agent *speaker.Speaker // exists before anything below runs
	notify := func() { agent.Notify() }
	cluster, err := kube.NewCluster(clients, notify)
	if err != nil {
		return err
	}
	var elector *election.Elector
	var prober *tunnelprobe.Prober
	announcer := setup.NewAnnouncer(logger, &agent, config.Host.Isolated())
	settings := electionConfig(config, leaseClients, registry, notify)
	peers := newLivenessMonitor(config, cluster, layers, announcer, &settings, &elector, &prober)
	elector = election.New(settings)
	prober = newTunnelProber(config, layers, peers, &agent)
	relays := speaker.NewProxyRelay("fairlead-speaker", notify, registry, config.Traffic.On())
	agent = speaker.New(withRestarts(config, clients, cluster, elector, speaker.Config{
		Node: config.Node, Cluster: cluster, Elector: elector, Recorder: recorder, TunnelProber: prober, PMTU: pmtu.New(),
		Kernel:          layers.Kernel(announcer),
		Counters:        layers.Counters(),
		ProxyRelay:      relays,
		Pinger:          newPinger(config, peers, notify),
		MissingModule:   layers.MissingModule,
		Isolated:        config.Host.Isolated(),
		Cilium:          ciliumReader(clients),
		WatchInterfaces: layers.Host.Watch,
		BlockedVIPs:     firewall.BlockedVIPs,
		SourceIP:        layers.Host.SourceTo,
		Gateways:        layers.Host,
		WatchFilters:    layers.Host.WatchRPFilters,
		InputDropChains: layers.InputDropChains(),
		BGP:             newBGP(config, clients, layers, logger, notify),
		GatewayTo:       layers.Host.GatewayTo,
		HeardProbe:      elector.HeardProbe, NoConflictDetection: func() bool { return config.NoConflictDetection },
		Metrics: speaker.NewMetrics(registry), Liveness: newLivenessReporter(config, peers, elector, notify, registry),
		RestChanged: speaker.FitHeap, Removed: installation.Removed, Version: version.String(), Roster: speaker.NewRosterConfig(elector, config.Candidates),
	}))
	topics := newTopics(config, agent, layers.Meter(agent, config.Traffic, registry, logger),
		layers.Prober(config.Node, agent, announcer, relays))
	return runAgent(ctx, config, registry, agent, peers,
		func(ctx context.Context) error { return installation.Watch(ctx, clients.Core, config.Namespace) },
		func(ctx context.Context) error { return topics.Answer(ctx, clients, config.Node) })
}

// withRestarts adds what happens to the VIPs when a speaker stops and the next one starts.
func withRestarts(config Config, clients *kube.Clients, cluster *kube.Cluster, elector *election.Elector, to speaker.Config) speaker.Config {
	to.WhyStopped = func(ctx context.Context) model.StopReason {
		return kube.WhyStopped(ctx, clients.Core, config.Namespace, config.Node)
	}
	to.KeepVIPs = func(ctx context.Context, alone bool) bool {
		return config.OnStop != onStopHandOver && (alone || !cluster.InMaintenance(ctx, config.Node))
	}
	if election.Policy(config.OnAPIOutage) == election.Hold {
		to.Inherit = elector.Inherit
	}
	return to
}

// electionConfig returns the settings of the elector, without those of newLivenessMonitor.
func electionConfig(config Config, leaseClients *kube.Clients, registry *prometheus.Registry, notify func()) election.Config {
	return election.Config{
		Node: config.Node, Namespace: config.Namespace, Client: leaseClients.Core,
		Timing: election.DefaultTiming().WithFailoverTimeout(config.FailoverTimeout), Policy: election.Policy(config.OnAPIOutage),
		Clock: election.BootTime, Notify: notify, MayRest: config.Candidates > 0,
		Transform: kube.StripManagedFields, Metrics: election.NewMetrics(registry),
	}
}

// ciliumReader returns a function that reads the settings of Cilium, if the node has it.
func ciliumReader(clients *kube.Clients) func(context.Context) (model.Cilium, error) {
	return func(ctx context.Context) (model.Cilium, error) {
		if !setup.HasCilium() {
			return model.Cilium{}, nil
		}
		return kube.ReadCilium(ctx, clients.Core)
	}
}

// runAgent serves metrics and runs the agent until the context ends. The watches run as long as the agent.
// peers may be nil.
func runAgent(
	ctx context.Context, config Config, registry *prometheus.Registry, agent *speaker.Speaker,
	peers *liveness.Monitor, watches ...func(context.Context) error,
) error {
	// All speakers of a node listen on the same address. So a second speaker fails here, and
	// cannot disturb the first speaker.
	ops, err := kube.ListenOps(kube.OpsConfig{
		Address: config.MetricsAddress, NodeIPs: config.NodeIPs, Gatherer: registry,
		Ready: agent.Ready,
	})
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return ops.Run(ctx) })
	watching, stop := context.WithCancel(context.WithoutCancel(ctx)) // until agent.Run returns
	defer stop()
	for _, watch := range watches {
		group.Go(func() error { return watch(watching) })
	}
	if peers != nil {
		// If the speaker stopped answering earlier, other nodes would take over its VIPs.
		group.Go(func() error { return peers.Run(watching) })
	}
	group.Go(func() error {
		defer stop()
		return agent.Run(ctx)
	})
	return group.Wait()
}

// newClients returns two sets of clients, so that heartbeats never queue behind other requests.
func newClients(config kube.ClientConfig) (all, leases *kube.Clients, err error) {
	rest, err := config.RESTConfig()
	if err != nil {
		return nil, nil, err
	}
	rest = kube.RetryWatches(rest)
	all, err = kube.NewClients(rest)
	if err != nil {
		return nil, nil, err
	}
	leases, err = kube.NewLeaseClients(rest)
	return all, leases, err
}
