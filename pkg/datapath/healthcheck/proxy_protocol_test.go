package healthcheck

import (
	"bufio"
	"fmt"
	"net/http"
	"testing"

	"github.com/pires/go-proxyproto"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestCheckBeginsWithTheHeader(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		for version, command := range map[model.ProxyProtocol]proxyproto.ProtocolVersionAndCommand{1: proxyproto.PROXY, 2: proxyproto.LOCAL} {
			t.Run(fmt.Sprint(address, " version ", version), func(t *testing.T) {
				listener, checked := listen(t, address), make(chan error, 1)
				target := model.Target{Addr: addrOf(t, listener), Check: model.Check{
					Type: model.CheckHTTP, Path: "/", Codes: statusCodes(200, 200), Timeout: patience, ProxyProtocol: version,
				}}
				go func() { checked <- Once(t.Context(), target) }()
				conn, err := listener.Accept()
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				stream := bufio.NewReader(conn)
				header, err := proxyproto.Read(stream)
				if err != nil || header.Version != byte(version) || header.Command != command ||
					version == 1 && header.SourceAddr.String() != conn.RemoteAddr().String() {
					t.Fatalf("the check begins with %+v: %v", header, err)
				}
				if _, err := http.ReadRequest(stream); err != nil {
					t.Fatal(err)
				}
				fmt.Fprint(conn, "HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
				if err := <-checked; err != nil {
					t.Error(err)
				}
			})
		}
	}
}
