package datapath_test

import (
	"io"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

// closeAfterOneByte makes the backends of port 81 close a connection after its first byte or its FIN.
func (n *network) closeAfterOneByte() {
	n.listen(func(conn net.Conn, _ string) { _, _ = conn.Read([]byte{0}) })
}

func (n *network) connectTo81(from *netnstest.Space, vip string) *net.TCPConn {
	var conn net.Conn
	from.Do(func() (err error) {
		conn, err = net.DialTimeout("tcp", net.JoinHostPort(vip, "81"), patience)
		return err
	})
	n.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(patience))
	return conn.(*net.TCPConn)
}

// IPVS chooses a new backend for a reused source port only from TIME_WAIT.
func TestKernelIPVSSeesTheEndOfAConnectionWhoeverClosesFirst(t *testing.T) {
	n := buildHost(t)
	n.closeAfterOneByte()
	var want []string
	for _, vip := range vips {
		for _, from := range []*netnstest.Space{n.client, n.holder} {
			byClient := n.connectTo81(from, vip)
			byBackend := n.connectTo81(from, vip)
			check(t, byClient.CloseWrite())
			_, err := byBackend.Write([]byte{0})
			check(t, err)
			for _, conn := range []net.Conn{byClient, byBackend} {
				_, err := io.ReadAll(conn)
				check(t, err)
				check(t, conn.Close())
				want = append(want, "TIME_WAIT")
			}
		}
	}
	netnstest.Eventually(t, "TIME_WAIT of all connections", patience, func() bool { return slices.Equal(n.ipvsTCPStates(), want) })
}

func TestKernelShortConntrackTimeoutsCloseNoConnection(t *testing.T) {
	n := buildHost(t)
	n.holder.Do(func() error {
		return os.WriteFile("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_unacknowledged", []byte("30"), 0)
	})
	n.listen(func(conn net.Conn, _ string) { _, _ = io.CopyN(conn, conn, 2) })
	for _, vip := range vips {
		conn := n.connectTo81(n.client, vip)
		_, err := conn.Write([]byte{0})
		check(t, err)
		_, err = conn.Read([]byte{0})
		check(t, err)
	}
	if states := n.ipvsTCPStates(); !slices.Equal(states, []string{"ESTABLISHED", "ESTABLISHED"}) {
		t.Errorf("open connections have the states %v", states)
	}
}
