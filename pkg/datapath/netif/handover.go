package netif

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// An old holder needs two kinds of routing rules to finish its connections. nftables sets their marks.
//
//	iif eth0 fwmark 0xfa000070 lookup 7480    # local default: packets from the new holder
//	fwmark 0xfa000000 lookup 7600             # default via the new holder: replies
//
// The first rule names the interface, so that a reverse path filter, which looks up the packet's source with the same
// mark, does not find the local route.

const (
	keptTable           = 7480
	firstSuccessorTable = 7600
	handoverPriority    = 77
)

// SyncHandoverRoutes sets the routing tables and rules with which this node finishes the connections of VIPs that it has
// transferred. The result is the number of changes.
func (k *Kernel) SyncHandoverRoutes(keeping []model.Keeping) (changed int, err error) {
	if k.RoutedName != DefaultRouted { // the rules belong to a speaker on the same host
		return 0, nil
	}

	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		successors := map[int]netip.Addr{}
		for _, kept := range keeping {
			if addressFamily(kept.Via) == family && !kept.Ending {
				successors[kept.Slot] = kept.Via
			}
		}

		made, failure := k.syncHandoverFamily(family, successors)
		changed += made
		err = errors.Join(err, failure)
	}
	if err != nil {
		err = fmt.Errorf("route the connections of VIPs that have moved to other nodes: %w", err)
	}
	return changed, err
}

func isHandoverRule(r routingRule) bool {
	isSuccessor := r.table >= firstSuccessorTable && r.table < firstSuccessorTable+model.SuccessorSlots
	return r.protocol == unix.RTPROT_KERNEL && (r.table == keptTable || isSuccessor)
}

func (k *Kernel) syncHandoverFamily(family int, successors map[int]netip.Addr) (changed int, err error) {
	have, errList := k.listRules(family)
	if errList != nil && len(successors) == 0 {
		return 0, nil // a kernel without policy routing has no rules to remove
	}

	tables := map[int][]netlink.Route{}
	for _, r := range have {
		if isHandoverRule(r) {
			tables[r.table] = nil
		}
	}

	var want []routingRule
	priority := priorityBeforeOthers(have, handoverPriority)
	for slot, via := range successors {
		_, link := k.routeTo(via)
		if link == nil { // the link is down, so the new holder's probes fail and it resets the connections
			continue
		}
		everything := netFromPrefix(netip.PrefixFrom(via, 0).Masked())
		tables[keptTable] = []netlink.Route{{Dst: everything, LinkIndex: loopback, Scope: unix.RT_SCOPE_HOST, Type: unix.RTN_LOCAL}}
		tables[firstSuccessorTable+slot] = []netlink.Route{{Dst: everything, LinkIndex: link.Attrs().Index, Gw: via.AsSlice()}}
		want = append(want,
			routingRule{priority: priority, mark: model.PassedToThisNode, iif: link.Attrs().Name, table: keptTable, protocol: unix.RTPROT_KERNEL},
			routingRule{priority: priority, mark: model.SuccessorMark(slot), table: firstSuccessorTable + slot, protocol: unix.RTPROT_KERNEL})
	}

	for table, routes := range tables {
		made, failure := k.setRoutes(family, table, routes)
		changed += made
		err = errors.Join(err, failure)
	}
	made, failure := k.syncRules(family, have, want, isHandoverRule)
	return changed + made, errors.Join(errList, err, failure)
}
