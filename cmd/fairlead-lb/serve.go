package main

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/standalone"
	"github.com/fairlead/fairlead/pkg/version"
)

// Config holds the flags.
type Config struct {
	File           string
	MetricsAddress string
	RemoteMetrics  bool
	PprofAddress   string
	Traffic        setup.TrafficMetrics
	Port           int
	Node           setup.Node
}

func (c *Config) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&c.MetricsAddress, "metrics-address", fmt.Sprintf(":%d", setup.StandaloneMetricsPort),
		"host:port for /metrics, /healthz and /readyz. If the host is omitted, fairlead-lb listens on loopback and on this host's "+
			"addresses in the configuration file")
	kube.AddRemoteMetricsFlag(flags, &c.RemoteMetrics)
	c.Traffic.AddFlag(flags)
	kube.AddPprofFlag(flags, &c.PprofAddress)
	flags.IntVar(&c.Port, "port", 7476, "UDP port that the hosts use to elect which host holds each VIP. Must be the same on all hosts")
}

// host returns the settings for package setup, which manages this host's kernel.
func (c *Config) host() *setup.Node {
	host := c.Node
	host.Table = setup.StandaloneTable
	return &host
}

func (c *Config) ipv6State(device string) sysctl.IPv6State {
	return sysctl.ReadIPv6State(c.Node.ProcSysNet, device)
}

// read finds and reads the configuration file, and checks its permissions.
func (c *Config) read() (*standalone.Content, error) {
	path := c.File
	if path == "" {
		var err error
		path, err = standalone.Find(standalone.DefaultFiles)
		if err != nil {
			return nil, err
		}
	}
	content, err := standalone.Read(path)
	if err != nil {
		return nil, err
	}
	return content, content.CheckPermissions()
}

// balancer is a running fairlead-lb.
type balancer struct {
	name     string // the name of this host
	logger   klog.Logger
	layers   *setup.Layers
	cluster  *standalone.Cluster
	elector  *leaseless.Elector
	speaker  *speaker.Speaker
	host     *standalone.Host
	peers    standalone.Peers
	file     atomic.Pointer[standalone.Content] // the configuration in use
	reloader *standalone.Reloader
	own      []netip.Addr
}

// serve runs the load balancer until the context ends.
func serve(ctx context.Context, config Config) error {
	reload := make(chan os.Signal, 1)
	// Catch SIGHUP from the start, because it would otherwise terminate the process.
	signal.Notify(reload, syscall.SIGHUP)

	content, err := config.read()
	if err != nil {
		return err // nothing on this host has been changed yet
	}
	name, err := os.Hostname()
	if err != nil {
		return fmt.Errorf("cannot read the hostname: %w", err)
	}

	logger := klog.FromContext(ctx)
	logger.Info("Starting fairlead-lb", "version", version.String(), "host", name, "file", content.Path, "vips", len(content.VIPs))
	for _, note := range content.Notes {
		logger.Info(note, "file", content.Path)
	}
	if err := content.CheckCommands(); err != nil {
		logger.Error(err, "Some check or notify commands in the configuration file cannot run on this host")
	}

	tick.RelaxTimers()
	layers, err := setup.Open(config.host())
	if err != nil {
		return err
	}
	defer layers.Close()

	b := &balancer{name: name, logger: logger, layers: layers, cluster: standalone.NewCluster(name)}
	b.own, err = layers.Host.Own()
	if err != nil {
		return err
	}
	if !content.ListsHost(b.own) {
		return fmt.Errorf("%s: this host is not listed in the field \"hosts\". "+
			"Add one of this host's addresses %v to that list", content.Path, b.own)
	}
	if err := layers.Provide(ctx, content.Needs()); err != nil {
		return err
	}

	registry := kube.NewRegistry()
	b.reloader = standalone.NewReloader(content, b.reload)
	b.build(config, registry, logger)
	if err := b.inheritBoundVIPs(ctx); err != nil {
		return err
	}

	b.chooseScheduler(content)
	b.applyFile(content)
	return b.run(ctx, config, registry, reload)
}

// listedAddresses returns those addresses of this host that the configuration file lists.
func (b *balancer) listedAddresses() (addresses []string) {
	for _, host := range b.file.Load().Hosts {
		for _, addr := range host.Addresses {
			if slices.Contains(b.own, addr) {
				addresses = append(addresses, addr.String())
			}
		}
	}
	return addresses
}

// reload applies a changed file. It returns an error instead if the file needs a kernel feature that is not available.
func (b *balancer) reload(ctx context.Context, content *standalone.Content) error {
	if err := b.layers.Provide(ctx, content.Needs()); err != nil {
		return err
	}
	b.chooseScheduler(content)
	if err := setup.RequireModules(content.AddedModules(b.file.Load(), b.own)); err != nil {
		return err
	}
	b.applyFile(content)
	b.layers.LogDSRFirewall(ctx, content.Packets(true))
	return nil
}

// applyFile passes a new configuration to the checks, the notifier, the elector and the speaker.
func (b *balancer) applyFile(content *standalone.Content) {
	b.file.Store(content)
	b.host.Checks.Set(content.HostFile, b.own)
	b.host.Notifier.Set(content.HostFile, b.own)
	b.elector.SetSettings(content.Settings())
	b.elector.SetHosts(content.Order, content.Digest)
	otherRouters := b.peers.Set(content.HostFile)
	if b.cluster.Set(content.HostFile, b.own) || otherRouters {
		b.speaker.Notify()
	}
}

// chooseScheduler gives the frontends without a scheduler another one if the kernel does not have the default (ip_vs_mh).
func (b *balancer) chooseScheduler(content *standalone.Content) {
	scheduler := content.ReplaceDefaultScheduler(func() v1alpha1.Scheduler { return v1alpha1.Scheduler(b.layers.MissingModule().Instead) })
	if scheduler != "" {
		b.logger.Info("Kernel module ip_vs_mh is missing, so frontends without a scheduler use another one. Their connections break when a VIP moves",
			"scheduler", scheduler)
	}
}

// run runs all parts until the context ends and the VIPs are transferred.
func (b *balancer) run(
	ctx context.Context, config Config, registry *prometheus.Registry, reload <-chan os.Signal,
) error {
	ops, err := kube.ListenOps(kube.OpsConfig{
		Address: config.MetricsAddress, NodeIPs: b.listedAddresses(), Gatherer: registry,
		Ready: b.speaker.Ready, PprofAddress: config.PprofAddress, RemoteMetrics: config.RemoteMetrics,
	})
	if err != nil {
		return err
	}

	file := b.file.Load()
	group, ctx := errgroup.WithContext(ctx)
	// The context named working is not cancelled together with ctx, but only after the speaker has transferred its VIPs
	// to other hosts. The parts that use it therefore keep running during the transfer.
	working, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()

	group.Go(func() error { return ops.Run(working) })
	control := standalone.Control{Status: b.statusWithConflicts, Move: b.host.Move, Reload: b.reloader.Reload, Test: b.host.Test}
	group.Go(func() error { return control.Serve(working, config.Node.StateDir) })

	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() {
		b.layers.LogDSRFirewall(working, file.Packets(true))
		b.reloader.Run(working, reload)
	})
	work.Go(func() { b.host.Checks.Run(working) })
	work.Go(func() { b.host.Notifier.Run(working) })
	work.Go(func() { b.host.RouteNetworks(working, b.layers.Host.SyncVIPNetworks) })
	work.Go(func() {
		if err := reportReadiness(ctx, b.speaker.Ready); err != nil {
			b.logger.Error(err, "Cannot tell systemd that this host is ready")
		}
	})

	group.Go(func() error {
		defer stop()
		return b.speaker.Run(ctx)
	})
	return group.Wait()
}
