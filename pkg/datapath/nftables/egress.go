package nftables

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// The sets and maps of rules/egress.nft.
const (
	egress4, egress6           = "egress4", "egress6"
	egressMarks4, egressMarks6 = "egressmarks4", "egressmarks6"
	egressPods4, egressPods6   = "egresspods4", "egresspods6"
	cluster4, cluster6         = "cluster4", "cluster6"
)

// appendEgress adds the elements for the SNAT of pods to VIPs.
func appendEgress(elements []setElement, s model.Shared) []setElement {
	if len(s.Egress) == 0 {
		return elements
	}

	exempt := slices.Concat(s.ClusterNetworks, s.SideNetworks)
	for _, network := range slices.Concat(model.Merge(exempt, true), model.Merge(exempt, false)) {
		elements = append(elements, setElement{setName: byFamily(network.Addr(), cluster4, cluster6), network: network})
	}

	for _, egress := range s.Egress {
		elements = append(elements, addressElement(egress.Pod, egressPods4, egressPods6))
		for _, network := range egress.Destinations.Prefixes() {
			e := setElement{
				setName: byFamily(egress.Pod, egress4, egress6), addr: egress.Pod, backend: network.Addr(),
				backendHostBits: uint8(network.Addr().BitLen() - network.Bits()), value: egress.VIP.String(),
			}
			elements = append(elements, e)
			for _, gateway := range s.Gateways {
				if model.Has(gateway.VIPs, egress.VIP) {
					e.setName = byFamily(egress.Pod, egressMarks4, egressMarks6)
					e.value = markValue(gateway.OutboundMark())
					elements = append(elements, e)
				}
			}
		}
	}
	return elements
}

// EgressPods returns the pods whose outgoing connections the table in the kernel SNATs to a VIP, sorted. It may run at the
// same time as the other methods.
func (t *Table) EgressPods() ([]netip.Addr, error) {
	found, err := t.ownedElements(egressPods4, egressPods6)
	return egressPodsOf(found), err
}

func egressPodsOf(elements []setElement) (pods []netip.Addr) {
	for _, e := range elements {
		if e.setName == egressPods4 || e.setName == egressPods6 {
			pods = append(pods, e.addr)
		}
	}
	return model.Sorted(pods, netip.Addr.Compare)
}

// matchRestartableFlows matches the flows from the given pods that can safely start over with a new source IP. It excludes
// flows with DNAT, SCTP associations, and TCP connections that got a reply. The matching conntrack entries are deleted
// when a pod's egress SNAT changes. Otherwise a UDP flow would keep its first source IP as long as the pod sends, and a
// TCP connection as long as it retransmits its SYN.
func matchRestartableFlows(pods []netip.Addr) func(flow) bool {
	isPod := model.SetOf(pods)
	return func(f flow) bool {
		isAnsweredTCP := f.proto == unix.IPPROTO_TCP && f.tcpState != nl.TCP_CONNTRACK_SYN_SENT
		established := isAnsweredTCP || f.proto == unix.IPPROTO_SCTP
		return isPod[f.src.Addr()] && f.replySrc.Addr() == f.dst.Addr() && !established
	}
}
