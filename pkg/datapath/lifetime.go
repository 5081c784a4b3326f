package datapath

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// Refresh is due when the VIPs have refreshBefore left. With a long permit it is due when they lag behind the permit
	// by refreshLag, so that they outlast as long a pause.
	refreshBefore, refreshLag = 2 * time.Second, 1500 * time.Millisecond
	// LongLifetime is how long the kernel keeps a VIP that no other node could take. It bridges a stall or a crash of the
	// speaker (script fault-only-candidate-stalls). It is this short because the only pod may move
	// to another node meanwhile, and this kernel then answers for a VIP without a backend (script fault-only-pod-leaves).
	LongLifetime = 30 * time.Second
	// longestLifetime takes its place where such a move is unlikely. After an orderly stop the node is sound, and pulls the
	// next speaker's image (TestOrdinaryDays). With fairlead-lb only an edit of lb.yaml can bring a second host.
	longestLifetime = 2 * time.Minute
)

// RefreshDue reports whether the lifetimes of the VIPs should be prolonged soon.
func (d *Datapath) RefreshDue() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Until(d.livesUntil) <= max(refreshBefore, d.permitLeft()-refreshLag)
}

// SetLongLived sets the VIPs that get LongLifetime from the next Refresh on.
func (d *Datapath) SetLongLived(vips map[netip.Addr]bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.longLived = vips
}

// longLifetime returns the lifetime of long-lived VIPs while the program runs.
func (d *Datapath) longLifetime() time.Duration {
	if d.kernel.Standalone {
		return longestLifetime
	}
	return LongLifetime
}

// prolong gives bound VIPs a lifetime, and the long-lived ones at least longLifetime. An isolated datapath has one lifetime for
// all VIPs. That must be the short one if any VIP has a standby, which waits until this kernel stops answering
// (TestOnlyVIPsWithoutAStandbyLiveLong). The caller holds mu.
func (d *Datapath) prolong(bindings []model.Binding, lifetime, longLifetime time.Duration) error {
	isLong := func(b model.Binding) bool { return d.longLived[b.Addr] }
	isShort := func(b model.Binding) bool { return !isLong(b) }
	addresses := d.kernel.Addresses
	longer := max(lifetime, longLifetime)
	switch {
	case !slices.ContainsFunc(bindings, isShort):
		return addresses.Refresh(bindings, longer)
	case !slices.ContainsFunc(bindings, isLong) || d.kernel.Isolated:
		return addresses.Refresh(bindings, lifetime)
	}
	short, long := slices.DeleteFunc(slices.Clone(bindings), isLong), slices.DeleteFunc(slices.Clone(bindings), isShort)
	return errors.Join(addresses.Refresh(short, lifetime), addresses.Refresh(long, longer))
}

// Refresh prolongs the lifetimes of the bound VIPs. The VIPs of a dead speaker disappear, because
// no process prolongs the lifetimes. Refresh also restores VIPs that another program removed, and
// returns the repairs. Otherwise the VIPs could wait long for a running Apply. complete is false
// if a VIP was missing. The next Apply then reads the addresses.
func (d *Datapath) Refresh() (repairs Repairs, complete bool, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	repairs, err = d.refreshRoutedVIPs()
	if err != nil {
		return nil, true, err
	}
	// Without VIPs the old deadline must go, or the next VIP would seem to be refreshed late
	// (TestAReturningHolderFlushesItsConnectionsOnlyOnce).
	if len(d.bound) == 0 {
		d.livesUntil = time.Time{}
	}
	lifetime := d.lifetime()
	if lifetime <= 0 || len(d.bound) == 0 {
		return repairs, true, nil
	}
	have, err := d.findBound()
	if err != nil {
		return nil, true, err
	}
	until := time.Now().Add(lifetime)
	there := intersect(d.bound, have)
	var removed []model.Binding
	complete = len(there) == len(d.bound)
	if !complete {
		d.Invalidate(LayerAddresses)
		removed = d.vanishedVIPs(have)
	}
	// Bind first: another program may have put its own address in the place of a VIP, and Refresh
	// would rewrite the address.
	if len(removed) > 0 {
		failed := d.kernel.Addresses.Bind(removed, lifetime)
		if err := errors.Join(slices.Collect(maps.Values(failed))...); err != nil {
			return nil, complete, errors.Join(err, d.prolong(there, lifetime, d.longLifetime()))
		}
	}
	if err := d.prolong(append(there, removed...), lifetime, d.longLifetime()); err != nil {
		return nil, complete, err
	}
	d.queueReturnedVIPs(there, removed)
	if len(there)+len(removed) == len(d.bound) {
		d.livesUntil = until
	}
	if repairs == nil {
		repairs = Repairs{}
	}
	for _, binding := range removed {
		repairs.add(LayerAddresses, describeBinding(binding))
	}
	return repairs, complete, nil
}

// findBound lists the addresses only if a VIP may be gone. The caller holds mu.
func (d *Datapath) findBound() ([]model.Binding, error) {
	if time.Now().Before(d.livesUntil) && d.kernel.Addresses.StillBound(d.bound) {
		return d.bound, nil
	}
	return d.kernel.Addresses.Bound()
}

// ExtendLifetimes gives all held and bound VIPs a last lifetime for the node's next speaker. The lifetime does
// not depend on the permit to announce.
func (d *Datapath) ExtendLifetimes(held []model.Binding, lifetime time.Duration) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	have, err := d.kernel.Addresses.Bound()
	if err != nil {
		return err
	}
	return d.prolong(intersect(held, have), lifetime, longestLifetime)
}

// lifetime returns how long the kernel may keep a VIP: the rest of the permit to announce in whole seconds,
// because the kernel counts seconds. The value is rounded down, because the kernel may remove an address a
// second late. Less than two seconds are rounded up: while a renewal is under way, a busy speaker must not have
// to return within one second. Other nodes wait for the longer LeaseDuration.
func (d *Datapath) lifetime() time.Duration {
	switch left := d.permitLeft(); {
	case left <= 0:
		return 0
	case left <= time.Second:
		return time.Second
	default:
		return max(left.Truncate(time.Second), 2*time.Second)
	}
}
