package datapath_test

import (
	"context"
	"encoding/json"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/datapath/tunnelprobe"
	"github.com/fairlead/fairlead/pkg/model"
)

// twoNodes is a cluster of a holder and a node with pods, as seen from the node with the pods.
type twoNodes struct{}

func (twoNodes) Entries(netip.Addr) []string           { return []string{"holder"} }
func (twoNodes) Partners() []string                    { return []string{"holder"} }
func (twoNodes) Senders() []string                     { return []string{"holder"} }
func (twoNodes) LivedSince(string, time.Duration) bool { return false }

func (twoNodes) Addresses(node string) []netip.Addr {
	both := podNodes
	if node == "holder" {
		both = holders
	}
	return []netip.Addr{netip.MustParseAddr(both[0]), netip.MustParseAddr(both[1])}
}

// firstTunnelProbe returns the result of the first tunnel probes of the node with the pods.
func (n *tunnelNetwork) firstTunnelProbe() *tunnelprobe.Result {
	all := map[string]*tunnelprobe.Prober{}
	for name, node := range map[string]*node{"holder": n.node, "pods": n.podNode} {
		all[name] = tunnelprobe.New(tunnelprobe.Config{
			Node: name, Changed: func() {}, Failed: func() {}, ProbePassed: node.table.ProbePassed,
			SendMessage: func(to string, note json.RawMessage) { all[to].HandleMessage(name, note) },
			Route:       func(netip.Addr) (int, netip.Addr) { return model.EthernetMTU, netip.Addr{} },
			Send:        func(packet []byte) error { return node.space.Try(func() error { return tunnelprobe.Send(packet) }) },
		})
	}
	partner := n.holderState
	partner.TunnelEndpoints, partner.Encapsulates = nil, true // the holder only answers tunnel probes
	all["holder"].Set(partner, twoNodes{})
	all["pods"].Set(n.podState, twoNodes{})
	ctx, cancel := context.WithCancel(n.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, prober := range all {
		running.Go(func() { prober.Run(ctx) })
	}
	netnstest.Eventually(n.t, "both families have a result", time.Minute, func() bool {
		return all["pods"].Result().Probed4 && all["pods"].Result().Probed6
	})
	return all["pods"].Result()
}

// A tunnel probe must fail exactly if real connections do.
func TestKernelTunnelProbesHaveThePacketsOfAHandshake(t *testing.T) {
	netnstest.Require(t)
	const input = "type filter hook input priority 0; "
	for name, test := range map[string]struct{ holder, pods, want string }{
		"both nodes drop invalid packets": {
			holder: input + "meta l4proto tcp ct state invalid drop",
			pods:   "type filter hook output priority 0; meta l4proto tcp ct state invalid drop",
		},
		"the holder admits only the real client": {
			holder: input + "meta l4proto tcp ip saddr != 10.0.0.10 drop; meta l4proto tcp ip6 saddr != fd00::10 drop",
		},
		"the holder admits only new connections": {
			holder: input + "meta l4proto tcp ct state != { new, established } drop",
			want:   "node holder allows a client's SYN but drops its ACK",
		},
		"no SYN-ACK leaves the node with the pods": {
			pods: `type filter hook postrouting priority 200; oifname "eth0" tcp flags & (syn | ack) == syn | ack drop`,
			want: "node holder drops the SYN-ACK",
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTunnelNetwork(t)
			for _, gateway := range holders {
				n.backends[0].Gateway(gateway) // for the reverse path filter
			}
			run(t, n.holder, "table inet fw { chain c { "+test.holder+"\n}\n}", "nft", "-f", "-")
			run(t, n.backends[0], "table inet fw { chain c { "+test.pods+"\n}\n}", "nft", "-f", "-")
			failures := n.firstTunnelProbe().TunnelFailures
			for _, vip := range vips {
				why := failures.Of(model.Frontend{Addr: netip.MustParseAddr(vip), Port: 80, Proto: model.TCP})
				ask := n.client.Ask
				if test.want != "" {
					ask = n.client.AskBriefly
				}
				_, _, err := ask("tcp", "", vip, 80)
				if (why == "") != (err == nil) || (why == "") != (test.want == "") || !strings.Contains(why, test.want) {
					t.Errorf("VIP %s is closed for %q, want %q; a real connection has the error %v", vip, why, test.want, err)
				}
			}
		})
	}
}
