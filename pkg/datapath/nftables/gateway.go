package nftables

import (
	"strconv"

	"github.com/fairlead/fairlead/pkg/model"
)

// The sets and maps of rules/gateway.nft.
const (
	outbound4, outbound6 = "outbound4", "outbound6"
	inbound4, inbound6   = "inbound4", "inbound6"
	gatewayLinks         = "gatewaylinks"
)

// appendGateways adds the elements that mark the packets of VIPs with their own gateway.
func appendGateways(elements []setElement, s model.Shared) []setElement {
	for _, gateway := range s.Gateways {
		elements = append(elements, setElement{setName: gatewayLinks, addr: linkKey(gateway.Interface)})
		for _, vip := range gateway.VIPs {
			elements = append(elements,
				setElement{setName: byFamily(vip, outbound4, outbound6), addr: vip, value: markValue(gateway.OutboundMark())},
				setElement{setName: byFamily(vip, inbound4, inbound6), addr: vip, value: markValue(gateway.InboundMark())})
		}
	}
	return elements
}

// markValue returns a mark as the value of an element.
func markValue(mark model.Mark) string { return strconv.FormatUint(uint64(mark), 10) }
