package nodeping

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
)

// TCP returns a Check that connects to a port of the node. The kernel accepts or refuses the connection,
// and either shows that it lives.
func TCP(port uint16) Check {
	return func(ctx context.Context, _ string, addr netip.Addr) bool {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(addr, port).String())
		if err != nil {
			return errors.Is(err, syscall.ECONNREFUSED)
		}
		_ = conn.Close() // nothing was sent
		return true
	}
}
