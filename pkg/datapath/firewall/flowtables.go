package firewall

import (
	"fmt"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// Attribute types from linux/netfilter/nf_tables.h that package unix does not define.
const flowtableTable, flowtableName = 1, 2

// Flowtables returns all nftables flowtables, each as "FAMILY TABLE NAME". They belong to other programs, because
// Fairlead creates none.
func Flowtables() (names []string, err error) {
	conn, err := nfnetlink.Dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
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
