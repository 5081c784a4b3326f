package datapath_test

import (
	"bytes"
	"os"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelABackendMaySendFirstAfterIPVSWasEmptied(t *testing.T) {
	n, state := withPod(t, model.FromNode)
	connections := n.connectToPod(n.client, state)
	netnstest.Eventually(t, "IPVS keeps connections", patience, func() bool {
		var value []byte
		n.node.Check()
		n.holder.Do(func() error {
			_, err := n.node.RepairSysctls()
			value, _ = os.ReadFile("/proc/sys/net/ipv4/vs/expire_nodest_conn")
			return err
		})
		return string(value) == "0\n"
	})
	n.emptyAndRepairIPVS(t, state)
	for _, c := range connections {
		sendByte(t, c.server, c.client)
		sendByte(t, c.client, c.server)
	}
	n.node.apply(model.NodeState{})
	netnstest.Eventually(t, "the connections of removed backends end", patience, func() bool {
		var table []byte
		n.holder.Do(func() (err error) {
			table, err = os.ReadFile("/proc/thread-self/net/ip_vs_conn")
			return err
		})
		return !bytes.Contains(table, []byte("TCP"))
	})
}
