package netif

import (
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// LinkLayerAddress returns the interface and the MAC address of a neighbor, if the kernel has resolved its address.
func (k *Kernel) LinkLayerAddress(neighbor netip.Addr) (*unix.SockaddrLinklayer, error) {
	link := k.LinkTo(neighbor)
	if link == "" {
		return nil, fmt.Errorf("there is no route to %s", neighbor)
	}
	return k.neighbourAddress(link, neighbor)
}
