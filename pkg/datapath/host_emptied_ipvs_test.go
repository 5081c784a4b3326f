package datapath_test

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// connection has both ends of a TCP connection through a VIP.
type connection struct{ client, server net.Conn }

// connectToPod points the services of a state from withPod at another port of the pod, and opens a connection through
// each VIP from a host.
func (n *network) connectToPod(from *netnstest.Space, state model.NodeState) (all []connection) {
	var listener net.Listener
	n.pod.Do(func() (err error) {
		listener, err = net.Listen("tcp", ":8081")
		return err
	})
	defer listener.Close()
	for _, service := range state.VIPs.VirtualServices() {
		service.Backends[0].Addr = netip.AddrPortFrom(service.Backends[0].Addr.Addr(), 8081)
	}
	n.node.apply(state)
	for _, vip := range vips {
		var c connection
		from.Do(func() (err error) {
			c.client, err = net.DialTimeout("tcp", net.JoinHostPort(vip, "80"), patience)
			if err == nil {
				c.server, err = listener.Accept()
			}
			return err
		})
		n.t.Cleanup(func() { c.client.Close(); c.server.Close() })
		all = append(all, c)
	}
	return all
}

func (n *network) emptyAndRepairIPVS(t *testing.T, state model.NodeState) {
	run(t, n.holder, "", "ipvsadm", "-C")
	time.Sleep(500 * time.Millisecond) // the kernel ends connections in a work queue
	n.node.apply(state)
	n.holder.Do(n.node.FlushLocalConnections)
}

func sendByte(t *testing.T, from, to net.Conn) {
	t.Helper()
	writeByte(t, from)
	readByte(t, to)
}

func writeByte(t *testing.T, c net.Conn) {
	t.Helper()
	_, err := c.Write([]byte{1})
	check(t, err)
}

func readByte(t *testing.T, c net.Conn) {
	t.Helper()
	check(t, c.SetReadDeadline(time.Now().Add(10*time.Second)))
	_, err := c.Read(make([]byte, 1))
	check(t, err)
}

func TestKernelForgottenConnectionsPassThePolicyLoopAgain(t *testing.T) {
	n, state := withPod(t, model.FromNode)
	connections := n.connectToPod(n.client, state)
	n.emptyAndRepairIPVS(t, state)
	for _, c := range connections {
		sendByte(t, c.client, c.server)
		sendByte(t, c.server, c.client)
	}
}

func TestKernelOwnConnectionsSurviveAnEmptiedIPVS(t *testing.T) {
	n, state := withPod(t, model.FromNode)
	connections := n.connectToPod(n.holder, state)
	run(t, n.holder, "", "sh", "-ec", "sysctl -w net.ipv4.vs.expire_nodest_conn=0; ipvsadm -C")
	for _, c := range connections {
		writeByte(t, c.client)
		writeByte(t, c.server)
	}
	n.node.apply(state)
	for _, c := range connections {
		readByte(t, c.server)
		readByte(t, c.client)
	}
}
