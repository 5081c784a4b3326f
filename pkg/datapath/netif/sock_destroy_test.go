package netif

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelDestroysOnlyTheMatchingSocket(t *testing.T) {
	netnstest.Enter(t)
	for _, address := range []string{"127.0.0.1:80", "[::1]:80"} {
		listener, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		var conns [2]net.Conn
		for i := range conns {
			conns[i], err = net.Dial("tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			defer conns[i].Close()
		}
		destroyed, err := DestroySockets(func(s model.Socket) bool {
			return s.Local.String() == conns[0].LocalAddr().String() && s.Remote.String() == address
		})
		if destroyed != 1 || err != nil {
			t.Fatalf("%d sockets to %s are destroyed, with the error %v", destroyed, address, err)
		}
		for i, want := range []error{unix.ECONNABORTED, nil} {
			if _, err := conns[i].Write([]byte("?")); !errors.Is(err, want) {
				t.Errorf("connection %d to %s has the error %v, want %v", i, address, err, want)
			}
		}
	}
}

// Linux 5.10 lists a socket that its program has closed, and refuses to destroy it.
func TestKernelDestroysOpenSocketsAmongClosedOnes(t *testing.T) {
	netnstest.Enter(t)
	const address, each = "127.0.0.1:80", 10
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for i := range 2 * each {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		server, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		if i < each {
			conn.Close()
		}
	}
	netnstest.Eventually(t, "the server's delayed ACK of each FIN", time.Minute, func() bool {
		const finWait2 = " 0100007F:0050 05 " // the remote address and the state
		sockets, err := os.ReadFile("/proc/thread-self/net/tcp")
		check(t, err)
		return strings.Count(string(sockets), finWait2) == each
	})
	destroyed, err := DestroySockets(func(s model.Socket) bool { return s.Remote.String() == address })
	if destroyed != each || err != nil {
		t.Errorf("%d sockets are destroyed, with the error %v; want %d", destroyed, err, each)
	}
}
