package nftables

import (
	"context"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// YieldedTable is the name of the table in which a speaker lists the cluster's VIPs that it does not serve because
// fairlead-lb on the same host also has them.
const YieldedTable = "fairlead-yielded"

// Record is the list of VIPs in an nftables table. A speaker and fairlead-lb on the same host share no file, so they
// read each other's tables to learn which VIPs the other has. Only one goroutine may use a Record at a time.
type Record struct {
	table      *table
	netlink    *netlinkTable
	vips       []netip.Addr
	generation uint32 // the nftables generation at which vips was read; 0 means never
}

// OpenRecord opens the record of a table in the calling thread's network namespace. The table need not exist.
func OpenRecord(name string) (*Record, error) {
	k, err := openNetlinkTable(name)
	if err != nil {
		return nil, err
	}
	l := &tableLayout{comment: "VIPs of the cluster that fairlead-lb has, too", setInfos: mainLayout.setsNamed(vips4, vips6)}
	for _, set := range mainLayout.setMessages {
		if slices.Contains([]string{vips4, vips6, savedSet}, nfnetlink.String(set.attributes, unix.NFTA_SET_NAME)) {
			l.setMessages = append(l.setMessages, set)
		}
	}
	return &Record{table: &table{name: name, layout: l, io: k}, netlink: k}, nil
}

// VIPs returns the sorted VIPs in the table. It needs only one netlink request, unless a program has changed nftables
// since the last call.
func (r *Record) VIPs(ctx context.Context) ([]netip.Addr, error) {
	generation, err := r.netlink.generation()
	if err != nil || generation == r.generation {
		return r.vips, err
	}
	vips, err := r.table.Owned(ctx)
	if err != nil {
		return nil, err
	}
	r.vips, r.generation = vips, generation
	return vips, nil
}

// Set replaces the table with one that lists vips and has no chains, unless the table already has these VIPs. vips must
// be sorted. If it is empty, Set deletes the table.
func (r *Record) Set(ctx context.Context, vips []netip.Addr) error {
	if have, err := r.VIPs(ctx); err != nil || slices.Equal(have, vips) {
		return err
	}
	if len(vips) == 0 {
		return r.table.Delete(ctx)
	}
	var want tableContent
	for _, vip := range vips {
		want.elements = append(want.elements, addressElement(vip, vips4, vips6))
	}
	return r.table.wrapError("build", r.table.recreate(want, commit))
}

// Close closes the sockets.
func (r *Record) Close() { r.netlink.close() }
