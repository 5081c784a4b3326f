package speaker

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

const (
	// fenceEvery is how often the speaker prolongs the lifetimes of bound VIPs. The permit to announce a
	// VIP lasts 3 s, so a stall of one second must not cost the VIP.
	fenceEvery = 500 * time.Millisecond
	// kernelCheckEvery is how often a node that serves clients checks the kernel for changes by other
	// programs. A repair takes less than a second: kernelCheckEvery, coalesceFor, and the time to read the
	// kernel state.
	kernelCheckEvery = 200 * time.Millisecond
	// idleCheckEvery is the same for any other node, and for the sysctls, which are about ten files.
	idleCheckEvery = time.Second
)

// kernelKeeper looks after the kernel between two reconciles. It prolongs the lifetimes of VIPs, and notices damage by
// other programs.
type kernelKeeper struct {
	datapath *datapath.Datapath
	repairs  *repairReporter
	notify   func() // asks for a reconcile

	fenceNow      chan struct{} // wakes fence
	repairNow     chan struct{} // wakes watchKernel
	flushNow      chan struct{} // wakes flushLocalConnections
	servesClients atomic.Bool   // see noteServing
	longLived     []string      // see passLongLived
}

func newKernelKeeper(path *datapath.Datapath, repairs *repairReporter, notify func()) *kernelKeeper {
	return &kernelKeeper{
		datapath: path, repairs: repairs, notify: notify,
		fenceNow: make(chan struct{}, 1), repairNow: make(chan struct{}, 1), flushNow: make(chan struct{}, 1),
	}
}

// run works until the context ends.
func (k *kernelKeeper) run(ctx context.Context) {
	var work sync.WaitGroup
	work.Go(func() { k.fence(ctx) })
	work.Go(func() { k.flushLocalConnections(ctx) })
	work.Go(func() { k.watchKernel(ctx) })
	work.Wait()
}

// applied passes the outcome of an Apply.
func (k *kernelKeeper) applied(outcome datapath.Outcome) {
	wake(k.flushNow)
	k.noteServing(outcome)
}

// restoreVIPs binds the VIPs again that another program may have removed. It does not block.
func (k *kernelKeeper) restoreVIPs() { wake(k.fenceNow) }

// passLongLived tells the datapath which VIPs shall outlast the permit to announce.
func (k *kernelKeeper) passLongLived(names []string) {
	if slices.Equal(k.longLived, names) {
		return
	}
	k.longLived = names
	addrs := make(map[netip.Addr]bool, len(names))
	for _, name := range names {
		addr, _ := viprequest.ParseVIPName(name) // the name came from an address
		addrs[addr] = true
	}
	k.datapath.SetLongLived(addrs)
	wake(k.fenceNow)
}

// fence prolongs the lifetimes of the bound VIPs while the node may announce the VIPs. It works at
// regular intervals, and at once after interfaces changed.
func (k *kernelKeeper) fence(ctx context.Context) {
	for ticked := range tick.Every(ctx, fenceEvery, k.fenceNow) {
		if ticked && !k.datapath.RefreshDue() {
			continue
		}
		repairs, complete, err := k.datapath.Refresh()
		wake(k.flushNow)
		k.repairs.report(ctx, repairs)
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot extend the address lifetime of VIPs")
		}
		if err != nil || !complete {
			k.notify()
		}
	}
}

// flushLocalConnections redirects existing connections of this node to newly bound VIPs.
func (k *kernelKeeper) flushLocalConnections(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.flushNow:
		}
		if err := k.datapath.FlushLocalConnections(); err != nil {
			klog.FromContext(ctx).Error(err,
				"Cannot delete outdated conntrack entries, so this node's own connections to newly added VIPs may fail")
		}
	}
}

// watchKernel checks regularly whether other programs changed the kernel state, and starts a
// repair.
func (k *kernelKeeper) watchKernel(ctx context.Context) {
	clock := tick.From(ctx)
	for sysctlsDue := clock.Next(idleCheckEvery); ; {
		period := idleCheckEvery
		if k.servesClients.Load() {
			period = kernelCheckEvery
		}
		select {
		case <-ctx.Done():
			return
		case <-clock.Next(period):
		case <-k.repairNow:
			k.repairSysctls(ctx)
		}
		k.invalidateLayer(k.datapath.Check())
		select {
		case <-sysctlsDue:
			sysctlsDue = clock.Next(idleCheckEvery)
			k.repairSysctls(ctx)
		default:
		}
	}
}

// noteServing tells watchKernel whether packets of clients may come to this node.
func (k *kernelKeeper) noteServing(outcome datapath.Outcome) {
	receives := func(vip *model.VIP) bool { return len(vip.DSRBackends) > 0 }
	serves := len(outcome.Bound)+len(outcome.Routed)+len(outcome.Table.TunnelEndpoints) > 0 ||
		slices.ContainsFunc(outcome.Table.VIPs, receives)
	if k.servesClients.Swap(serves) != serves {
		wake(k.repairNow)
	}
}

func (k *kernelKeeper) repairSysctls(ctx context.Context) {
	repairs, err := k.datapath.RepairSysctls()
	k.repairs.report(ctx, repairs)
	if err != nil { // the next Apply fails in the same way and logs the error
		k.datapath.Invalidate(datapath.Layers...)
		k.notify()
	}
}

// rpFilterUpdated restores the reverse path filters at once, because a strict one drops packets of clients. Those of
// tunnel devices are set together with the devices.
func (k *kernelKeeper) rpFilterUpdated() {
	wake(k.repairNow)
	k.datapath.Invalidate(datapath.LayerAddresses)
	k.notify()
}

// invalidateLayer makes the next Apply read and repair a damaged layer. "" has no effect. A program
// that changed the nftables table may have changed every layer, so the speaker then invalidates all
// layers. After a change of IPVS alone the speaker does not read the nftables table, because
// reading a large table takes long.
func (k *kernelKeeper) invalidateLayer(damaged datapath.Layer) {
	switch damaged {
	case "":
		return
	case datapath.LayerIPVS:
		k.datapath.Invalidate(datapath.LayerIPVS)
	default:
		k.datapath.Invalidate(datapath.Layers...)
	}
	k.notify()
}
