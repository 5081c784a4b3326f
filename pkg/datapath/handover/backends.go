package handover

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
)

// The probes of the new holder end in the kernel of the old holder, so they say nothing about the backends. The old holder
// therefore checks each backend that has open connections, and removes an unreachable one from IPVS. Its clients then get a
// tickle and a reset, as after any removal.

const (
	// checkBackendEvery is the interval and the timeout of the checks. It exceeds the second after which the kernel repeats a SYN.
	checkBackendEvery = 2 * time.Second
	// maxBackendFailures is how many checks in a row must fail. A lower value would reset connections that can outlast the outage.
	maxBackendFailures = 4
	// backendChecksPerTick limits the rate of checks, and so the number of their sockets.
	backendChecksPerTick = 500
	// closedPort is a port at which hardly any server listens.
	closedPort = 1
)

// usedBackend is a backend with open connections of a kept VIP.
type usedBackend struct {
	// PortBackend has the IPVS service, and the address in it.
	model.PortBackend
	// checkAt differs from that address for a port range, whose backends have port 0.
	checkAt     netip.AddrPort
	connections int
}

// backendCheck is the state of the checks of one address. Several VIPs may share it.
type backendCheck struct {
	startedAt time.Time
	isRunning bool
	healthcheck.Presence
}

// checkBackends starts the checks that are due, and gives up unreachable backends. It reports whether it has given one up.
func (t *Tracker) checkBackends(ctx context.Context) (changed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	checks, started := map[netip.AddrPort]*backendCheck{}, 0
	for _, kept := range t.keeping {
		if kept.isBound || kept.phase == ending {
			continue
		}

		for _, b := range kept.used {
			check := t.backendChecks[b.checkAt]
			if check == nil {
				check = &backendCheck{}
				t.backendChecks[b.checkAt] = check
			}
			checks[b.checkAt] = check
			if !check.isRunning && time.Since(check.startedAt) >= checkBackendEvery && started < backendChecksPerTick {
				t.startBackendCheck(ctx, check, kept.targetFor(b.checkAt))
				started++
			}
		}
		changed = t.giveUpUnreachableBackends(ctx, kept) || changed
	}
	t.backendChecks = checks
	return changed
}

func (k *keeping) targetFor(backend netip.AddrPort) model.Target {
	seesClients := func(s model.SNAT) bool { return s.Backend.Addr() == backend.Addr() && s.Source == model.FromClient }
	return model.Target{
		Addr: backend, Check: model.Check{Type: model.CheckTCP, Timeout: checkBackendEvery},
		AsClient: !slices.ContainsFunc(k.planned.SNATs, seesClients), HalfOpen: true,
	}
}

func (t *Tracker) startBackendCheck(ctx context.Context, check *backendCheck, target model.Target) {
	// A busy server with a full listen queue drops the SYN, but its kernel still refuses a closed port. The other checks
	// go to the server's port, because a NetworkPolicy may allow only that. The refusal of a node proves nothing, because
	// the pods behind its NodePort may be unreachable.
	if check.Failures() == maxBackendFailures/2 && t.peer(target.Addr.Addr()).Node == "" {
		target.Addr = netip.AddrPortFrom(target.Addr.Addr(), closedPort)
	}

	check.startedAt, check.isRunning = time.Now(), true
	t.runningChecks.Go(func() {
		err := t.config.CheckBackend(ctx, target)
		t.mu.Lock()
		defer t.mu.Unlock()
		check.isRunning = false
		check.Record(err)
	})
}

func (t *Tracker) giveUpUnreachableBackends(ctx context.Context, kept *keeping) (changed bool) {
	connections := 0
	for _, b := range kept.used {
		if t.backendChecks[b.checkAt].Failures() < maxBackendFailures || kept.unreachable[b.PortBackend] {
			continue
		}
		klog.FromContext(ctx).Info("Cannot reach a backend, so its connections from before the move are reset", "vip", kept.VIP, "backend", b.checkAt)
		if kept.unreachable == nil {
			kept.unreachable = map[model.PortBackend]bool{}
		}
		kept.unreachable[b.PortBackend] = true
		connections += b.connections
	}

	if connections > 0 {
		t.config.Ended(Reset{VIP: kept.VIP, Cause: NoBackend, Connections: connections})
	}
	return connections > 0
}

// WithoutUnreachableBackends returns the planned VIPs without the backends that this node has given up as their old holder.
func (t *Tracker) WithoutUnreachableBackends(planned model.VIPs) model.VIPs {
	t.mu.Lock()
	defer t.mu.Unlock()
	var changed model.VIPs
	for _, kept := range t.keeping {
		if len(kept.unreachable) == 0 || kept.isBound {
			continue
		}
		vip := planned.Find(kept.VIP)
		if vip == nil {
			continue
		}

		services := slices.Clone(vip.VirtualServices)
		for i, service := range services {
			services[i].Backends = slices.DeleteFunc(slices.Clone(service.Backends), func(b model.Backend) bool {
				return kept.unreachable[model.PortBackend{Frontend: service.Frontend, Backend: b.Addr}]
			})
		}
		changed = append(changed, vip.WithVirtualServices(services))
	}
	return planned.With(changed...)
}
