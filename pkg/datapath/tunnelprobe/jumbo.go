package tunnelprobe

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// A network may carry less than its interfaces claim, and a connection keeps its segment size when its packets move to another
// node. So tunnels use jumbo frames only after such a packet has arrived from every node that may send some. These probes
// only choose the MTU, and never close a tunnel.

const (
	// jumboAttempts is how many jumbo frames in a row must be lost before a path counts as too small.
	jumboAttempts = 3
	// jumboRetry is the pause after a node has failed to send one. Switches count such frames as errors.
	jumboRetry = time.Minute
)

// jumboState records which nodes have sent jumbo frames through their tunnel to this node.
type jumboState struct {
	mtuBySender map[string]int
	retryAt     time.Time
}

// tunnelMTU returns the MTU by which connections get their segment size, or 0 if it is unknown.
func (f *familyState) tunnelMTU(w *probeInput) int {
	if f.mtu <= model.EthernetMTU {
		return f.mtu
	}
	proven := model.Map(w.cluster.Senders(), func(node string) int { return f.jumbo.mtuBySender[node] })
	if len(proven) == 0 {
		return model.EthernetMTU
	}
	return min(f.mtu, max(slices.Min(proven), model.EthernetMTU))
}

// probeJumboFrames runs after a round with a partner. It checks that the jumbo frames of one node still arrive, and tries a few
// of the nodes that have not sent one yet.
func (pr *Prober) probeJumboFrames(ctx context.Context, w *probeInput, f *familyState, partner string, probes []*frontendProbe) {
	passed := slices.IndexFunc(probes, (*frontendProbe).passed)
	if f.mtu <= model.EthernetMTU || passed < 0 {
		return
	}
	probe := *probes[passed]
	if probe.localBackend = w.backendWithSmallestMTU(f.endpoint); !probe.localBackend.IsValid() {
		return
	}

	senders := model.SetOf(w.cluster.Senders())
	maps.DeleteFunc(f.jumbo.mtuBySender, func(node string, _ int) bool { return !senders[node] })
	// The partner takes turns with the other nodes, because a standby may come back from a reboot with a smaller MTU.
	recheck, others := partner, slices.DeleteFunc(w.cluster.Partners(), func(node string) bool { return node == partner })
	if f.roundCount%2 == 1 && len(others) > 0 {
		recheck = others[f.roundCount/2%len(others)]
	}
	if f.jumbo.mtuBySender[recheck] > 0 {
		pr.probeJumboFrame(ctx, f, recheck, probe)
	}

	unproven := slices.DeleteFunc(w.cluster.Partners(), func(node string) bool { return f.jumbo.mtuBySender[node] >= f.mtu })
	for i := range min(len(unproven), frontendsPerRound) {
		// Nodes that do not know the VIP must not keep the others from their turn.
		node := unproven[(f.roundCount*frontendsPerRound+i)%len(unproven)]
		if f.mtu > model.EthernetMTU && !time.Now().Before(f.jumbo.retryAt) {
			pr.probeJumboFrame(ctx, f, node, probe)
		}
	}
}

// probeJumboFrame asks a node for a packet of the largest size that its routes allow, and records the result.
func (pr *Prober) probeJumboFrame(ctx context.Context, f *familyState, node string, probe frontendProbe) {
	for range jumboAttempts {
		req := newRequest(f, f.mtu, []*frontendProbe{&probe})
		got := pr.ask(ctx, node, req)
		if got == nil || len(got.Packets) == 0 {
			f.jumbo.retryAt = time.Now().Add(jumboRetry)
			return
		}

		f.recordMTU(got.MTU)
		reached, err := pr.stepsPassed(req.ProbeID)
		if got.Packets[0].UnknownVIP || err != nil {
			return
		}
		if reached == len(probeSteps) {
			f.jumbo.mtuBySender[node] = min(req.MTU, got.MTU)
			return
		}
	}

	delete(f.jumbo.mtuBySender, node)
	f.jumbo.retryAt = time.Now().Add(jumboRetry)
}

// backendWithSmallestMTU returns a backend of this node, if possible one in the pod network, which may be an overlay.
func (w *probeInput) backendWithSmallestMTU(endpoint netip.Addr) (backend netip.Addr) {
	for target := range w.localTargets(endpoint.Is6()) {
		if backend = target.localBackend; backend != endpoint {
			break
		}
	}
	return backend
}
