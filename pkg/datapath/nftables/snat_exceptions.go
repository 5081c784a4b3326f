package nftables

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// These are the chains for backends that must see the VIP or the client as the source address. By default, the chains
// snat4 and snat6 of rules/base.nft masquerade what IPVS forwards, so that a backend sees this node's address. The maps
// translations4 and translations6 list the exceptions, and jump to the chains named here.
var (
	snatToVIPChains    = [2]string{"snat-to-vip4", "snat-to-vip6"}
	keepSourceIPChains = [2]string{"keep-source-ip4", "keep-source-ip6"}
)

// appendSNATs adds the elements for backends that must see the VIP or the client as the source address, instead of this
// node. If both are requested for one backend, the VIP takes precedence, because replies to the VIP always reach the
// holder.
func appendSNATs(elements []setElement, vip *model.VIP) []setElement {
	seen := map[setElement]bool{}
	for _, source := range []struct {
		model.SNATSource
		chains [2]string
	}{{model.FromVIP, snatToVIPChains}, {model.FromClient, keepSourceIPChains}} {
		for _, snat := range vip.SNATs {
			if snat.Source != source.SNATSource {
				continue
			}

			e := frontendElement(model.Frontend{Addr: snat.VIP, Port: snat.Backend.Port(), Proto: snat.Proto},
				translations4, translations6)
			e.backend = snat.Backend.Addr()
			if seen[e] {
				continue
			}
			seen[e] = true

			e.value = "jump " + byFamily(snat.VIP, source.chains[0], source.chains[1])
			elements = append(elements, e)
			if snat.Source == model.FromClient {
				elements = append(elements, setElement{setName: byFamily(snat.VIP, backends4, backends6),
					addr: snat.VIP, backend: e.backend})
			}
		}
	}
	return elements
}

// appendAwaitedPods adds the frontends whose new connections from outside the cluster are dropped, because IPVS would
// masquerade them although the pods must see the client.
func appendAwaitedPods(elements []setElement, vip *model.VIP) []setElement {
	for _, f := range vip.AwaitingPod {
		elements = append(elements, frontendElement(f, awaiting4, awaiting6))
	}
	for _, service := range vip.VirtualServices {
		if !service.Mark.IsOutside() {
			continue
		}
		decap, _ := vip.MarkedService(service.ByAddress(), model.Mark.IsDecap)
		if !decap.TakesConnections() && !vip.ReceivesTunneled(service.ByAddress()) {
			elements = append(elements, frontendElement(service.Frontend, podless4, podless6))
		}
	}
	return elements
}

// RecordTakeovers records the VIPs that this node takes over, with the addresses of their previous holders. A previous
// holder may still have the VIP as a local address, so a backend on that node could not reply to a connection that is
// SNATed to the VIP: the reply would never leave the node. For four seconds, new connections to these backends
// therefore use this node's address as the source instead of the VIP.
func (t *Table) RecordTakeovers(from map[netip.Addr][]netip.Addr) error {
	var elements []setElement
	for vip, holders := range from {
		for _, holder := range holders {
			if holder.Is4() == vip.Is4() {
				elements = append(elements,
					setElement{setName: byFamily(vip, taken4, taken6), addr: vip, backend: holder})
			}
		}
	}
	slices.SortFunc(elements, setElement.compare)
	elements = slices.Compact(elements)
	return t.trackChange(func() (bool, error) {
		return true, t.wrapError("change", t.io.applyDiff(t.layout, tableDiff{addedElements: elements}, commit))
	})
}
