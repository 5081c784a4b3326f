package healthcheck

import (
	"net"

	"github.com/pires/go-proxyproto"

	"github.com/fairlead/fairlead/pkg/model"
)

// writeProxyHeader writes the PROXY protocol header, if the backend expects one. A version 2 header uses the command
// LOCAL, which is meant for health checks. A version 1 header contains the addresses of the check's own connection, as
// in HAProxy's checks.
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
