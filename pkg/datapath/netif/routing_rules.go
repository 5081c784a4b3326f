package netif

import (
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// firstTable and lastTable enclose the routing tables of Fairlead.
const firstTable, lastTable = 7475, 7479

// selector says which packets use a routing table.
type selector struct {
	from []string   // interfaces; lo stands for the output hook
	mark model.Mark // 0: any
}

// setRules sets the routing rules for a table. They have their usual priority, unless a rule of another program
// would then come first.
func (k *Kernel) setRules(family, table, usual int, want selector) (changed int, err error) {
	have, err := dump(func() ([]netlink.Rule, error) { return k.handle.RuleList(family) })
	if err != nil && len(want.from) == 0 {
		return 0, nil // a kernel without policy routing
	}
	priority := priorityBeforeOthers(have, usual)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(want.from))) {
		rule := newRule(family, table, priority, name, unix.RTPROT_KERNEL)
		if want.mark != 0 {
			rule.Mark = uint32(want.mark)
			rule.Mask = new(uint32(model.RouteMask))
		}
		failure := k.handle.RuleAdd(rule)
		if failure == nil {
			changed++
		} else if !errors.Is(failure, unix.EEXIST) {
			err = errors.Join(err, fmt.Errorf("add a routing rule for packets from %s: %w", name, failure))
		}
	}
	for _, old := range have {
		// A rule of commit fffd278 has no origin. It comes first, so the kernel removes that one.
		byKernel := old.Protocol == unix.RTPROT_KERNEL
		ours := old.Table == table && (old.Priority == usual || byKernel && old.Priority < usual)
		wanted := byKernel && old.Priority == priority && slices.Contains(want.from, old.IifName)
		if ours && !wanted {
			changed++
			err = errors.Join(err, k.handle.RuleDel(newRule(family, table, old.Priority, old.IifName, old.Protocol)))
		}
	}
	return changed, err
}

func newRule(family, table, priority int, from string, origin uint8) *netlink.Rule {
	rule := netlink.NewRule()
	rule.Family = family
	rule.Table = table
	rule.Priority = priority
	rule.IifName = from
	rule.Protocol = origin
	return rule
}

// priorityBeforeOthers returns a priority before the rules of other programs. The kernel puts a rule without a
// priority before all others, and those of wg-quick match every packet. Fairlead's rules concern only packets of
// VIPs, so they take nothing from such a rule.
//
// The result is never 0: further rules without a priority would get 0, too, and lose their order.
func priorityBeforeOthers(rules []netlink.Rule, priority int) int {
	for _, rule := range rules {
		foreign := rule.Protocol != unix.RTPROT_KERNEL && (rule.Table < firstTable || rule.Table > lastTable)
		if foreign && rule.Priority > 1 {
			priority = min(priority, rule.Priority-1)
		}
	}
	return priority
}
