package healthcheck

import (
	"net"

	"github.com/pires/go-proxyproto"

	"github.com/fairlead/fairlead/pkg/model"
)

// writeProxyHeader begins a connection for a backend that expects the PROXY protocol. Version 2 has the command LOCAL
// for checks. In version 1 a check names its own addresses, as those of HAProxy do.
func writeProxyHeader(conn net.Conn, version model.ProxyProtocol) error {
	header := &proxyproto.Header{Version: 2, Command: proxyproto.LOCAL}
	switch version {
	case 0:
		return nil
	case 1:
		header = proxyproto.HeaderProxyFromAddrs(1, conn.LocalAddr(), conn.RemoteAddr())
	}
	_, err := header.WriteTo(conn)
	return err
}
