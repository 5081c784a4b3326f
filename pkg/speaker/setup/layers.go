package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/spf13/pflag"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/handover"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/model"
)

// Layers holds the open handles to the kernel subsystems (interfaces, IPVS, nftables), for either value of --placement.
type Layers struct {
	node            *Node
	Host            *netif.Kernel   // the node's own interfaces
	ipvs            *ipvs.Kernel    // in the datapath's network namespace; nil if the kernel has no IPVS
	table           *nftables.Table // in the datapath's network namespace
	Shared          SharedHost      // used only by a speaker, to coexist with fairlead-lb
	standaloneNeeds model.Needs     // used only by fairlead-lb: the kernel features that its lb.yaml needs
	noIPVS          bool
	lock            *os.File // tells the cleanup command that this program is running

	tickleSender tickle.Sender
	// These fields are set only with --placement=isolated.
	namespace    *isolated.Namespace
	isolatedLink *isolated.Kernel
	outside      *nftables.Outside
}

// Open checks that this node meets the datapath's requirements, and opens the kernel subsystems. The error lists all
// unmet requirements. For fairlead-lb, Open checks only what VIPs without frontends need, and Provide checks the rest.
func Open(node *Node) (*Layers, error) {
	out := &Layers{node: node}
	if err := errorIfRequirementsMissing(out.checkRequirements()); err != nil {
		out.Close()
		return nil, err
	}
	if err := out.open(); err != nil {
		out.Close()
		return nil, err
	}
	out.lock = node.lock()
	return out, nil
}

// errorIfRequirementsMissing returns an error that lists the findings that an administrator has to fix, or nil.
func errorIfRequirementsMissing(findings []sysctl.Finding) error {
	if missing := sysctl.Missing(findings); len(missing) > 0 {
		return errors.New("this host does not meet Fairlead's requirements:\n" + sysctl.Render(missing))
	}
	return nil
}

// checks returns the requirement checks. As a side effect, each check opens its kernel subsystem and stores the handle
// in l.
func (l *Layers) checks() sysctl.Config {
	if !l.node.Isolated() {
		return sysctl.Config{
			IPVS:     func() error { return l.openIPVS("") },
			NFTables: l.openTable,
		}
	}

	return sysctl.Config{
		Isolated: true,
		Namespace: func() (made bool, err error) {
			existed, err := isolated.Exists(l.node.namespacePath())
			if err == nil {
				l.namespace, err = isolated.Open(l.node.namespacePath())
			}
			return !existed, err
		},
		IPVS: func() error { return l.openIPVS(l.node.namespacePath()) },
		NFTables: func() (err error) {
			l.outside, err = newOutside()
			if err != nil {
				return err
			}
			if err := l.outside.Check(context.Background()); err != nil {
				return err
			}
			if l.namespace == nil {
				return nil // the missing network namespace is reported separately
			}
			return l.namespace.Do(l.openTable)
		},
	}
}

func (l *Layers) openTable() (err error) {
	open := nftables.New
	if !l.needs().Conntrack {
		open = nftables.NewPlain
	}
	l.table, err = open(l.node.Table)
	return err
}

func newOutside() (*nftables.Outside, error) {
	return nftables.NewOutside(isolated.Inside4.Addr(), isolated.Inside6.Addr())
}

func (l *Layers) open() (err error) {
	l.Host, err = netif.New(l.enableProxyNDP)
	if err != nil {
		return fmt.Errorf("open the node's interfaces: %w", err)
	}

	if l.node.standalone() {
		return nil
	}
	if err := l.Shared.open(); err != nil {
		return err
	}
	if l.ipvs != nil {
		if err := l.node.IdleTimeout.applyTo(l.ipvs); err != nil {
			return err
		}
	}

	if l.namespace == nil {
		return nil
	}
	if err := l.outside.Guard(context.Background()); err != nil {
		return err
	}
	l.isolatedLink, err = isolated.New(l.namespace, l.outsideSysctls().Proxy)
	return err
}

func (l *Layers) outsideSysctls() *sysctl.Sysctls {
	return l.sysctlsOf(sysctl.Outside, isolated.HostLink)
}

// Kernel returns the kernel interfaces through which package datapath programs this node.
func (l *Layers) Kernel(announcer datapath.Announcer) datapath.Kernel {
	if l.namespace == nil {
		return datapath.Kernel{
			Sysctls: l.sysctlsOf("", ""), Table: l.table, IPVS: l.balancer(),
			Addresses: l.node.addresses(l.Host),
			Announcer: announcer, Tickles: l.tickles(), Handover: l.handover(), Standalone: l.node.standalone(),
		}
	}
	kernel := datapath.Isolated{
		Inside: l.namespace.Do, Sysctls: l.sysctlsOf(sysctl.Inside, isolated.InsideLink),
		Table: l.table, IPVS: l.balancer(),
		OutsideSysctls: l.outsideSysctls(), OutsideTable: l.outside,
		Host: l.Host, VIPs: l.isolatedLink, Link: isolated.HostLink,
	}.Kernel(announcer)
	kernel.Tickles = l.tickles()
	return kernel
}

// Owned returns the VIPs that Fairlead has programmed on this node, as recorded in its nftables table.
func (l *Layers) Owned(ctx context.Context) (vips []netip.Addr, err error) {
	if l.table == nil {
		return nil, nil
	}
	read := func() (err error) {
		vips, err = l.table.Owned(ctx)
		return err
	}
	if l.namespace != nil {
		return vips, l.namespace.Do(read)
	}
	return vips, read()
}

// InputDropChains returns a function that finds the firewall chains on the input hook that can drop client packets
// before IPVS. It returns nil with --placement=isolated, because the host then forwards those packets and they skip its
// input hook.
func (l *Layers) InputDropChains() func(context.Context) ([]firewall.DropChain, error) {
	if l.node.Isolated() {
		return nil
	}
	return func(ctx context.Context) ([]firewall.DropChain, error) { return firewall.DropChains(ctx, "input") }
}

// LeaveOther removes the kernel state that a speaker with the other --placement value has left behind.
func (l *Layers) LeaveOther(ctx context.Context) error {
	leave := removeIsolated
	if l.node.Isolated() {
		leave = removeFromHost
	}

	removed, err := leave(ctx, l.node)
	logger := klog.FromContext(ctx)
	for _, line := range removed {
		logger.Info("Removed state left by a speaker that ran with a different --placement", "removed", line)
	}

	if errors.Is(err, isolated.ErrStays) {
		logger.Info(
			"Cannot remove all state left by a speaker with --placement=isolated. The next reboot removes the rest",
			"reason",
			err.Error(),
		)
		return nil
	}
	return err
}

// Close closes the sockets.
func (l *Layers) Close() {
	l.Shared.close()
	l.tickleSender.Close()
	if l.isolatedLink != nil {
		l.isolatedLink.Close()
	}
	if l.namespace != nil {
		l.namespace.Close()
	}
	if l.ipvs != nil {
		l.ipvs.Close()
	}
	if l.Host != nil {
		l.Host.Close()
	}
	if l.lock != nil {
		_ = l.lock.Close() // ignore the error: the file was opened read-only
	}
}

// addresses returns the datapath.Addresses implementation for --placement=host.
func (n *Node) addresses(kernel *netif.Kernel) datapath.Addresses {
	switch {
	case n.standalone():
		kernel.RoutedName = netif.StandaloneRouted
		return standaloneAddresses{kernel}
	case n.NoPolicyLoop:
		return withoutPolicyLoop{kernel}
	}
	return kernel
}

// standaloneAddresses is the datapath.Addresses of fairlead-lb. It does not touch the tunnel devices and the routes for
// pods: fairlead-lb does not need them, and they may belong to a speaker on the same host.
type standaloneAddresses struct{ *netif.Kernel }

func (standaloneAddresses) ConfigureDecap(_, _ []netip.Addr) (int, error) { return 0, nil }
func (standaloneAddresses) EnsurePolicyLoop([]netip.Addr) (model.PolicyLoop, int, error) {
	return model.PolicyLoop{}, 0, nil
}

var errNoPolicyLoop = errors.New("the speaker runs with --no-policy-loop. Remove that flag, or use --placement=isolated")

type withoutPolicyLoop struct{ *netif.Kernel }

func (w withoutPolicyLoop) EnsurePolicyLoop(pods []netip.Addr) (model.PolicyLoop, int, error) {
	_, changed, err := w.Kernel.EnsurePolicyLoop(nil)
	if len(pods) > 0 {
		err = errors.Join(errNoPolicyLoop, err)
	}
	return model.PolicyLoop{}, changed, err
}

// AddTickleFlag adds --no-tickle.
func (n *Node) AddTickleFlag(flags *pflag.FlagSet) {
	flags.BoolVar(&n.NoTickle, "no-tickle", false,
		"do not prompt idle TCP clients to reconnect (with a tickle ACK) when their VIP moves, its BGP routes change or their backend is removed. "+
			"Clients that are waiting for data then hang instead of reconnecting")
}

// tickles returns the kernel access for tickle ACKs, which prompt idle TCP clients to reconnect. It returns nil with
// --no-tickle.
func (l *Layers) tickles() tickle.Kernel {
	if l.node.NoTickle {
		return nil
	}
	host := tickle.Host{Sender: &l.tickleSender, Links: l.Host, IPVS: l.ipvs}
	if l.namespace != nil {
		host.Inside = l.namespace.Do
	}
	return host
}

// handover returns the kernel access with which a speaker finishes connections after a planned move, or nil.
func (l *Layers) handover() handover.Kernel {
	if l.ipvs == nil || l.node.standalone() {
		return nil
	}
	return handover.Host{Table: l.table, Kernel: l.ipvs, Sender: &l.tickleSender}
}
