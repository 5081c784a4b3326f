package nftables

import (
	"fmt"

	"github.com/fairlead/fairlead/pkg/model"
)

// Names of the sets and maps of rules/relay.nft.
const (
	headed4, headed6 = "headed4", "headed6"
	relays4, relays6 = "relays4", "relays6"
)

// appendRelayRedirects adds the elements that redirect connections to the relay, the proxy that adds PROXY protocol headers,
// for those frontends of a VIP that use it.
func appendRelayRedirects(elements []setElement, vip *model.VIP) []setElement {
	for _, r := range vip.Relayed {
		to := frontendElement(r.Frontend, relays4, relays6)
		port := r.ProxyProtocol.RelayPort()
		if r.Refused {
			port = 0
		}
		to.value = fmt.Sprint(sizePrefix, port)
		elements = append(elements, frontendElement(r.Frontend, headed4, headed6), to)
	}
	return elements
}
