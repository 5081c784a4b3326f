package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/model"
)

// Layers holds the opened parts of the kernel, in either placement.
type Layers struct {
	node            *Node
	Host            *netif.Kernel   // the node's own interfaces
	ipvs            *ipvs.Kernel    // in the datapath's namespace; nil if the kernel has no IPVS
	table           *nftables.Table // in the datapath's namespace
	Shared          SharedHost      // only for a speaker
	standaloneNeeds model.Needs     // only for fairlead-lb: see Provide
	noIPVS          bool
	lock            *os.File // see Node.lock

	tickleSender tickle.Sender
	// Only in isolated placement:
	namespace    *isolated.Namespace
	isolatedLink *isolated.Kernel
	outside      *nftables.Outside
}

// Open checks that this node meets the requirements of the datapath and opens the layers. The error
// lists all missing requirements. For fairlead-lb these are the requirements of mere addresses: see Provide.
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

// errorIfRequirementsMissing returns an error that lists the findings which need a person.
func errorIfRequirementsMissing(findings []sysctl.Finding) error {
	if missing := sysctl.Missing(findings); len(missing) > 0 {
		return errors.New("this host does not meet Fairlead's requirements:\n" + sysctl.Render(missing))
	}
	return nil
}

// checks returns checks that also open the layers.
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
				return nil // that is a finding of its own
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

// Kernel returns the layers of the datapath.
func (l *Layers) Kernel(announcer datapath.Announcer) datapath.Kernel {
	if l.namespace == nil {
		return datapath.Kernel{
			Sysctls: l.sysctlsOf("", ""), Table: l.table, IPVS: l.balancer(),
			Addresses: l.node.addresses(l.Host),
			Announcer: announcer, Tickles: l.tickles(), Standalone: l.node.standalone(),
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

// Owned lists the VIPs that Fairlead owns on this node.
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

// InputDropChains returns a function that finds firewalls between clients and IPVS. For an isolated
// datapath the function is nil: the host forwards the packets, past its input hook.
func (l *Layers) InputDropChains() func(context.Context) ([]firewall.DropChain, error) {
	if l.node.Isolated() {
		return nil
	}
	return func(ctx context.Context) ([]firewall.DropChain, error) { return firewall.DropChains(ctx, "input") }
}

// LeaveOther removes the state of a speaker in the other placement.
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
		_ = l.lock.Close() // opened only for reading
	}
}
