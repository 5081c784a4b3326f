package nftables

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// OutsideTable is the name of the table on the host of an isolated datapath.
const OutsideTable = "fairlead-outside"

// outsideRuleFiles are the rule files of the host's table. The first blocks access to the addresses of the veth pair that
// leads to the namespace, so it applies even without VIPs. The second applies only while IPVS still serves a frontend
// that is switching to the service proxy, and the third only while a frontend has source ranges.
//
// The chains handover-* of the second file are unrelated to handover.nft, in which an old holder finishes its
// connections. Renaming them would make an upgrade replace the table.
var outsideRuleFiles = []string{"outside", "outside-service-proxy", "outside-ranges"}

// Outside is the table "inet fairlead-outside" on the host of an isolated datapath. It masquerades packets from the
// datapath's namespace, because the addresses in the namespace are not routable outside the host. It also stops the
// host from answering neighbor solicitations for IPv6 VIPs once the speaker no longer refreshes them. The sets vips4
// and vips6 record the VIPs on the host. The methods behave like the methods of Table.
type Outside struct {
	*table
	namespaceAddrs []netip.Addr
}

// NewOutside opens the host's table for an isolated datapath. inside lists the addresses of the veth in the datapath's
// network namespace (see package isolated).
func NewOutside(inside ...netip.Addr) (*Outside, error) {
	opened, err := openTable(OutsideTable, outsideLayout)
	if err != nil {
		return nil, err
	}
	return &Outside{table: opened, namespaceAddrs: inside}, nil
}

// Check asks the kernel to validate all rules without applying them.
func (o *Outside) Check(context.Context) error {
	if err := o.validateRules(outsideRuleFiles); err != nil {
		return fmt.Errorf("the kernel rejected an nftables rule that --placement=isolated needs: %w (requires CAP_NET_ADMIN, and "+
			"nf_tables with NAT)", err)
	}
	return nil
}

// Sync reads the table, changes its VIPs to the wanted, sorted list in one transaction, and reports whether a change
// was necessary. If the rules are wrong, Sync replaces the table and removes connections that began without the rules
// from conntrack. After a replacement the host does not answer NDP for IPv6 VIPs until the next
// isolated.Kernel.Refresh.
func (o *Outside) Sync(_ context.Context, want model.VIPs) (changed bool, err error) {
	return o.syncTo(outsideContentOf(want), o.lacksMasquerade)
}

// Guard writes the rules that block access to the addresses of the veth pair between the host and the isolated
// datapath, and must be called before the pair is created. It does not touch a table that has VIPs, because that table
// records what the previous speaker owned. The next Sync updates such a table.
func (o *Outside) Guard(ctx context.Context) error {
	owned, err := o.Owned(ctx)
	if err == nil && len(owned) == 0 {
		_, err = o.Sync(ctx, nil)
	}
	return err
}

// Verify behaves like Table.Verify, with the VIPs that Sync wrote.
func (o *Outside) Verify(_ context.Context, want model.VIPs) (bool, error) {
	return o.verify(func() (bool, error) { return o.hasContent(outsideContentOf(want)) })
}

// outsideContentOf returns the content of the table for a list of VIPs.
func outsideContentOf(vips model.VIPs) (c tableContent) {
	c.ruleFiles = []string{outsideRuleFiles[0]}
	for _, vip := range vips {
		c.elements = append(c.elements, addressElement(vip.Addr, vips4, vips6), addressElement(vip.Addr, inner4, asked6))
		for _, f := range vip.ServiceProxyFrontends {
			c.elements = append(c.elements, frontendElement(f, "delegated4", "delegated6"))
		}
		c.elements = append(c.elements, extendPortRanges(appendSourceRanges(nil, vip), vip)...)
	}

	for _, f := range vips.AwaitingServiceProxy() {
		c.ruleFiles = []string{outsideRuleFiles[0], outsideRuleFiles[1]}
		c.elements = append(c.elements, frontendElement(f, "handed4", "handed6"))
	}

	c.sourceRanges = sourceRangesOf(model.NodeState{VIPs: vips})
	if len(c.sourceRanges) > 0 {
		c.ruleFiles = append(c.ruleFiles, outsideRuleFiles[2])
	}

	slices.SortFunc(c.elements, setElement.compare)
	return c
}
