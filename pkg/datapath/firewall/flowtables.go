package firewall

import (
	"fmt"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// Attributes of linux/netfilter/nf_tables.h that package unix lacks.
const flowtableTable, flowtableName = 1, 2

// Flowtables returns the flowtables of nftables, each as nft names it: family, table and name. Fairlead has none.
func Flowtables() (names []string, err error) {
	conn, err := nfnetlink.Dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // nothing was written
	for _, family := range families {
		err := conn.Query(unix.NFT_MSG_GETFLOWTABLE, family, netlink.Dump, func(attributes []byte) {
			table, name := nfnetlink.String(attributes, flowtableTable), nfnetlink.String(attributes, flowtableName)
			names = append(names, nfnetlink.FamilyName(family)+" "+table+" "+name)
		})
		if err != nil {
			return nil, fmt.Errorf("list the flowtables of nftables: %w", err)
		}
	}
	return names, nil
}
