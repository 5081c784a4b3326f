package datapath_test

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// connection has both ends of a TCP connection through a VIP.
type connection struct{ client, server net.Conn }

// connectToPod points the services of a state from withPod at another port of the pod, and opens a connection through
// each VIP.
func (n *network) connectToPod(state model.NodeState) (all []connection) {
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
		n.client.Do(func() (err error) {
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
	_, err := from.Write([]byte{1})
	check(t, err)
	check(t, to.SetReadDeadline(time.Now().Add(10*time.Second)))
	_, err = to.Read(make([]byte, 1))
	check(t, err)
}

func TestKernelForgottenConnectionsPassThePolicyLoopAgain(t *testing.T) {
	n, state := withPod(t, model.FromNode)
	connections := n.connectToPod(state)
	n.emptyAndRepairIPVS(t, state)
	for _, c := range connections {
		sendByte(t, c.client, c.server)
		sendByte(t, c.server, c.client)
	}
}
