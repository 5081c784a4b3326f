package nodeping

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
)

// TCP returns a Check that connects to a port of the node.
func TCP(port uint16) Check {
	return func(ctx context.Context, _ Path, addr netip.Addr) Evidence {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(addr, port).String())
		if errors.Is(err, syscall.ECONNREFUSED) {
			return Kernel
		} else if err != nil {
			return Silence
		}
		_ = conn.Close() // nothing was sent
		return Program
	}
}
