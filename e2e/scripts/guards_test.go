package scripts

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// checkDropRules returns what a kernel has open without its guard: see docs/operate/security.md.
func (k *kernel) checkDropRules() error {
	table := k.table.State()
	for _, device := range k.addresses.TunnelsUp() {
		if !k.table.HasPart("tunnels") || !slices.Contains(table.OwnTunnelDevices, device) {
			return fmt.Errorf("%s decapsulates the packets of strangers", device)
		}
	}
	for _, addr := range k.addresses.LocalAddresses() {
		closed := table.VIPs.Find(addr) != nil || placeholders().Contains(addr) && k.table.HasPart("hooks")
		if !closed {
			return fmt.Errorf("all ports of the node are open at %s", addr)
		}
	}
	return nil
}

// placeholders returns the subnet that the rules close besides the VIPs.
var placeholders = sync.OnceValue(func() netip.Prefix {
	rules := must(os.ReadFile("../../pkg/datapath/nftables/rules/hooks.nft"))
	definition := regexp.MustCompile(`(?s)define placeholders = (\S+).*daddr \$placeholders goto drop-placeholder`)
	return netip.MustParsePrefix(string(definition.FindSubmatch(rules)[1]))
})

// checkGuards follows each write that may open something, or remove a guard. So it also finds what a crash at that moment
// would leave. Nothing has a guard between another program's deletion of the table and its repair.
func (p *process) checkGuards(k *kernel) {
	if k.tableDeleted.Load() {
		return
	}
	if err := k.checkDropRules(); err != nil {
		p.locked(func() {
			if !p.dead {
				p.failures = append(p.failures, fmt.Errorf("on %s at %s, %w", p.name, time.Now().Format("04:05.00"), err))
			}
		})
	}
}

// guardedTable and guardedAddresses check the guards after the writes of a speaker.
type guardedTable struct{ flushingTable }

func (t guardedTable) Sync(ctx context.Context, want model.NodeState) (bool, error) {
	defer t.afterWrite()
	return t.flushingTable.Sync(ctx, want)
}

func (t guardedTable) Apply(ctx context.Context, from, to model.NodeState) error {
	defer t.afterWrite()
	return t.flushingTable.Apply(ctx, from, to)
}

func (t guardedTable) afterWrite() {
	wasDeleted := t.kernel.tableDeleted.Swap(false)
	t.process.locked(func() {
		if !t.process.dead {
			t.kernel.handovers.follow(t.kernel.table.State().Handovers, wasDeleted)
		}
	})
	t.process.checkGuards(t.kernel)
}

type guardedAddresses struct{ expiringAddresses }

func (a guardedAddresses) Bind(bindings []model.Binding, lifetime time.Duration) map[netip.Addr]error {
	defer a.process.checkGuards(a.kernel)
	return a.expiringAddresses.Bind(bindings, lifetime)
}

func (a guardedAddresses) Route(vips []netip.Addr, lifetime time.Duration) (int, error) {
	defer a.process.checkGuards(a.kernel)
	return a.expiringAddresses.Route(vips, lifetime)
}

func (a guardedAddresses) ConfigureDSR(backends []model.DSRBackend) (int, error) {
	defer a.process.checkGuards(a.kernel)
	return a.expiringAddresses.ConfigureDSR(backends)
}

func (a guardedAddresses) ConfigureDecap(vips, endpoints []netip.Addr) (int, error) {
	defer a.process.checkGuards(a.kernel)
	return a.expiringAddresses.ConfigureDecap(vips, endpoints)
}

func (a guardedAddresses) BringUpTunnel(name string) (int, error) {
	defer a.process.checkGuards(a.kernel)
	return a.expiringAddresses.BringUpTunnel(name)
}

func (a guardedAddresses) AddLoopPlaceholder() (int, error) {
	defer a.process.checkGuards(a.kernel)
	return a.expiringAddresses.AddLoopPlaceholder()
}
