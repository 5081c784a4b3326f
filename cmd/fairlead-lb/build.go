package main

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/announce/pmtu"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/standalone"
	"github.com/fairlead/fairlead/pkg/standalone/track"
)

// build creates the elector, the speaker and the standalone.Host, and connects them.
func (b *balancer) build(config Config, registry *prometheus.Registry, logger klog.Logger) {
	announcing := setup.AnnouncerConfig(logger, &b.speaker, config.host().Isolated())
	announcing.FastSearch = func() bool { return leaseless.NeedsFastProbes(b.file.Load().FailoverTimeout) }
	announcer := layer2.New(announcing)

	b.elector = leaseless.New(leaseless.Config{
		Host: b.name, Port: config.Port, Clock: election.BootTime, SetAlarm: tick.NewAlarm().Set,
		Notify: func() { b.speaker.Notify() }, NotifyTakeover: func() { b.speaker.NotifyTakeover() },
		Probe: func(ctx context.Context, vips []string) (map[string]model.AddressClaim, error) {
			return b.layers.ProbeVIPs(ctx, announcer, b.cluster.VIP, vips)
		},
		Answers: func(ctx context.Context, addr netip.Addr) (bool, error) {
			return b.layers.Answers(ctx, announcer, addr)
		},
		Ping:    nodeping.Answers,
		Metrics: leaseless.NewMetrics(registry),
	})

	relays := speaker.NewProxyRelay("fairlead-lb", func() { b.speaker.Notify() }, registry, config.Traffic.On())
	b.speaker = speaker.New(speaker.Config{
		Node: b.name, Cluster: b.cluster, Elector: b.elector, Recorder: recorder{logger}, PMTU: pmtu.New(),
		Kernel:     b.layers.Kernel(announcer),
		Host:       b.layers.SpeakerHost(),
		ProxyRelay: relays,
		BGP: &speaker.BGP{
			Peers: &b.peers, Router: bgp.New(logger, func() { b.speaker.Notify() }),
			Network: b.layers.Host,
		},
		NoConflictDetection: func() bool { return b.file.Load().NoConflictDetection },
		NoOutlierDetection:  func() bool { return b.file.Load().NoOutlierDetection },
		IsFairleadLB:        true,
		KeepVIPs:            func(context.Context, bool) bool { return b.keepsVIPs() },
		OnReconciled:        func(state speaker.HostState) time.Duration { return b.host.UpdateObstacles(state) },
		Metrics:             speaker.NewMetrics(registry),
	})

	b.host = &standalone.Host{
		Name: b.name, Port: config.Port, Speaker: b.speaker, Elector: b.elector,
		Meter:  b.layers.Meter(b.speaker, config.Traffic, registry, logger),
		Prober: b.layers.Prober(b.name, b.speaker, announcer, relays),
		File:   b.file.Load, FileError: b.reloader.Err, Addresses: b.listedAddresses,
		Checks: track.NewChecks(b.elector.SetReports), OpenConnections: b.layers.OpenConnections,
		IPv6: config.ipv6State, CheckFirewall: b.layers.CheckDSRFirewall,
	}
	b.host.Notifier = &track.Notifier{
		State: b.host.State, AwaitsRoutes: b.host.AwaitsRoutes, Priority: b.host.Checks.Priority, SetPromoted: b.elector.SetPromoted,
	}

	b.addMetrics(registry)
}

func (b *balancer) addMetrics(registry *prometheus.Registry) {
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_lb_host_checks_failing",
		Help: "Number of host checks that are failing on this host.",
	}, func() float64 { return float64(b.host.Checks.Failing()) }))

	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_lb_vips_without_holder",
		Help: "Number of VIPs that are not announced, because no host holds them or because this host does not advertise them to any BGP router.",
	}, func() float64 { return float64(len(withoutHolder(b.host.Status()))) }))

	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_lb_vips_with_ineligible_host",
		Help: "Number of VIPs that list a running host that could not hold them, for example because it does not have their interface.",
	}, func() float64 { return float64(len(withIneligibleHost(b.host.Status()))) }))

	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "fairlead_lb_file_valid",
		Help: "Whether the configuration file is valid (1), or the last reload failed (0).",
	}, func() float64 {
		if b.reloader.Err() != nil {
			return 0
		}
		return 1
	}))
}

// keepsVIPs reports whether fairlead-lb should leave its VIPs configured in the kernel when it stops, so that the next
// fairlead-lb process on this host finds them there. The result is true if no other host can take the VIPs over. A host
// that holds no Layer 2 VIP and is not the only host keeps nothing, because the other hosts already announce the BGP
// VIPs.
func (b *balancer) keepsVIPs() bool {
	if len(b.elector.Status().VIPsToBind) == 0 && len(b.file.Load().Hosts) > 1 {
		return false
	}
	return !b.elector.CanTransfer()
}

// inheritBoundVIPs tells the elector which VIPs an earlier process of this host left bound.
func (b *balancer) inheritBoundVIPs(ctx context.Context) error {
	owned, err := b.layers.Owned(ctx)
	if err != nil {
		return err
	}
	bound, err := b.layers.Host.Bound()
	if err != nil {
		return err
	}
	names := map[string]bool{}
	for _, binding := range bound {
		if slices.Contains(owned, binding.Addr) {
			names[viprequest.VIPName(binding.Addr)] = true
		}
	}
	b.elector.SetBound(names)
	return nil
}

// recorder writes events to the log.
type recorder struct{ klog.Logger }

func (r recorder) Event(object runtime.Object, kind, code, message string) {
	if code == v1alpha1.VIPReasonAnnounced {
		return // the elector already logs this, with the reason
	}
	name := ""
	if accessor, err := meta.Accessor(object); err == nil {
		name = accessor.GetName()
	}
	if vip, isVIP := object.(*v1alpha1.VIP); isVIP {
		name = vip.Spec.Address
	}
	r.Info(message, "reason", code, "severity", kind, "object", name)
}
