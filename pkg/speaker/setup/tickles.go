package setup

import (
	"github.com/spf13/pflag"

	"github.com/fairlead/fairlead/pkg/datapath/handover"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
)

// AddTickleFlag adds --no-tickle.
func (n *Node) AddTickleFlag(flags *pflag.FlagSet) {
	flags.BoolVar(&n.NoTickle, "no-tickle", false,
		"do not prompt idle TCP clients to reconnect (with a tickle ACK) when their VIP moves or their backend is removed. "+
			"Clients that are waiting for data then hang instead of reconnecting")
}

// tickles returns the kernel access for tickle ACKs, which prompt idle TCP clients to reconnect. It returns nil with
// --no-tickle.
func (l *Layers) tickles() tickle.Kernel {
	if l.node.NoTickle {
		return nil
	}
	host := tickle.Host{Sender: &l.tickleSender, Links: l.Host, IPVS: l.ipvs}
	if l.namespace != nil {
		host.Inside = l.namespace.Do
	}
	return host
}

// handover returns the kernel access with which a speaker finishes connections after a planned move, or nil.
func (l *Layers) handover() handover.Kernel {
	if l.ipvs == nil || l.node.standalone() {
		return nil
	}
	return handover.Host{Table: l.table, Kernel: l.ipvs, Sender: &l.tickleSender}
}
