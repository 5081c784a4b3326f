// Package nft maintains the nftables table "inet fairlead" of one network namespace. The table
// contains the VIPs, the open ports, the allowed clients, and the source translation of packets
// that IPVS forwards.
//
// The package owns the whole table and never touches a foreign table. The sets vips4 and vips6
// record what Fairlead owns on this host. IPVS services and interface addresses outside these sets
// belong to other programs. Therefore a VIP enters the sets before any other state of the VIP
// exists, and leaves the sets after all other state is gone. At startup a caller must call Owned
// before Sync.
//
// The package may miss a rule that a person rewrote by hand under the old comment.
//
// # Rules
//
// A VIP on an interface of the host would expose all servers of the host: sshd, the kubelet, and
// the NodePorts of all Services. Therefore the table closes all ports of a VIP except the ports of
// frontends. The rules are in prerouting. They come after conntrack (-200), so that replies are
// known, and before dstnat (-100), where kube-proxy would translate a NodePort. ICMP stays open
// for ping, path MTU discovery and neighbour discovery.
//
// IPVS handles connections from processes of the holder in the output hook. These connections do
// not pass prerouting, so source ranges do not apply there. Connections from processes of the
// holder to a closed port loop through lo and are dropped, too. The rules that close ports apply
// only to VIPs that are local to the node (fib). Packets from pods and processes of a standby go
// to the holder, and the holder decides.
//
// Other programs may have thousands of rules that translate destinations. Connections to a
// frontend skip these rules, because an earlier rule translates the destination to itself.
//
// In postrouting, the conntrack entry identifies packets that IPVS forwarded: the client sent the
// packet to a VIP, the packet goes to a different address, and no NAT rule translated the packet
// (ct status). The table uses no packet marks, because kube-proxy and CNIs use packet marks.
package nft

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"sigs.k8s.io/knftables"

	"github.com/fairlead/fairlead/pkg/model"
)

// DefaultTable is the name of the table of a speaker.
const DefaultTable = "fairlead"

// Table is the table of a network namespace. The program nft (1.0.6 or later) builds the table and
// makes large changes. VIPs, ports, backends and source ranges come and go by netlink. Only one
// goroutine may use a Table at a time, except for Intact, Verify and Divert. All methods except
// Intact and Verify must be called in a thread of the namespace.
type Table struct{ *table }

// New checks that nftables works, and asks the kernel to validate all rules without applying them.
// Programs on the same host need tables with different names. The default is DefaultTable.
func New(name string) (*Table, error) {
	opened, err := open(cmp.Or(name, DefaultTable), "1.0.6")
	if err != nil {
		return nil, err
	}
	t := &Table{opened}
	if err := t.Check(context.Background(), model.NodeState{}); err != nil {
		return nil, fmt.Errorf("the kernel refuses a rule that Fairlead needs: %w (needed: "+
			"nf_tables with NAT, conntrack and fib: modules nft_masq, nft_ct, nft_fib_inet)", err)
	}
	return t, nil
}

// Check asks nft and the kernel to validate a new table for the state. It changes nothing.
func (t *Table) Check(ctx context.Context, state model.NodeState) error {
	wanted, err := contentOf(state)
	if err != nil {
		return err
	}
	tx := t.nft.NewTransaction()
	rebuild(tx)
	wanted.minus(content{}).addTo(tx)
	return t.nft.Check(ctx, tx)
}

// Sync reads the table, changes it to the wanted state in one transaction, and reports whether a
// change was necessary. If anything except the elements of the sets is wrong, the same transaction
// replaces the whole table. Sync then removes the conntrack entries of connections that began
// without the rules: see flows.go.
func (t *Table) Sync(ctx context.Context, want model.NodeState) (changed bool, err error) {
	wanted, err := contentOf(want)
	if err != nil {
		return false, err
	}
	return t.sync(func() (bool, error) {
		have, intact, err := t.read()
		if err != nil {
			return false, err
		}
		if intact {
			return t.write(ctx, have, wanted)
		}
		err = t.build(ctx, rebuild, wanted)
		if err == nil {
			err = t.forget(untranslatedToVIPs(want))
		}
		return true, err
	})
}

// Verify reports whether the table still has the wanted state that Sync or Apply wrote. It reads
// the table only if another program changed a rule of the namespace since then. Verify may run in
// any thread and at the same time as other methods, but the result is meaningless while Sync or
// Apply runs.
func (t *Table) Verify(_ context.Context, want model.NodeState) (bool, error) {
	return t.verify(func() (bool, error) {
		wanted, err := contentOf(want)
		if err != nil {
			return false, err
		}
		have, intact, err := t.read()
		return intact && wanted.minus(have).size() == 0, err
	})
}

// Apply changes the table from an old to a new state. A single transaction contains only the
// differences. The lists of both states must be sorted and without duplicates. Apply assumes that
// the table has the old state. If Apply fails, call Sync.
func (t *Table) Apply(ctx context.Context, from, to model.NodeState) error {
	old, wanted, err := changing(from, to)
	if err != nil {
		return err
	}
	return t.change(func() (bool, error) { return t.write(ctx, old, wanted) })
}

// read returns the content of the table. intact is false if the sets or rules differ from the
// layout, or if a set has an element that this package would not write, such as a range.
func (t *Table) read() (have content, intact bool, err error) {
	listed, err := t.kernel.rules()
	if err != nil {
		return content{}, false, fmt.Errorf("read nftables table inet %s: %w", DefaultTable, err)
	}
	ranges, fixed, ours := splitRules(listed)
	if !ours || !sameRules(fixed, rules, rule.comment) {
		return content{}, false, nil
	}
	have.elements, intact, err = t.list(objects)
	have.ranges = ranges
	return have, intact, err
}

// objects are the sets and maps whose elements depend on the state.
var objects = func() (out []object) {
	for _, set := range sets {
		out = append(out, newObject(set.Name, cmp.Or(set.Type, "ipv6_addr"), slices.Contains(set.Flags,
			knftables.IntervalFlag)))
	}
	for _, m := range lookups {
		out = append(out, newObject(m.Name, m.Type, false))
	}
	return out
}()
