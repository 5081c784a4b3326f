package scripts

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// connectionTable is what conntrack and IPVS of one kernel know of the clients that only wait. The world's mu guards it.
type connectionTable struct {
	entries []tableEntry
	counted []backendKey // at the last syncWithIPVS
}

type tableEntry struct {
	model.Connection
	service   model.Frontend // zero: IPVS does not know the connection
	untracked bool           // conntrack does not
	counted   bool           // see openIdleConnections
	// passedTo is the backend in IPVS of a passed connection.
	passedTo netip.AddrPort
}

func (e tableEntry) ipvsBackend() netip.AddrPort { return cmp.Or(e.passedTo, e.Backend) }

// listedBackend returns the backend as its virtual service lists it. The service of a port range lists port 0.
func (e tableEntry) listedBackend() netip.AddrPort {
	if e.service.Mark.IsRange() {
		return netip.AddrPortFrom(e.Backend.Addr(), 0)
	}
	return e.ipvsBackend()
}

func (e tableEntry) isBalanced() bool { return e.service.Addr.IsValid() }

func (t *connectionTable) find(client, to netip.AddrPort) (tableEntry, bool) {
	for _, e := range t.entries {
		if e.Client == client && e.To == to {
			return e, true
		}
	}
	return tableEntry{}, false
}

func (t *connectionTable) add(entry tableEntry) {
	t.remove(func(e tableEntry) bool { return e.Client == entry.Client && e.To == entry.To })
	t.entries = append(t.entries, entry)
}

func (t *connectionTable) remove(match func(tableEntry) bool) {
	t.entries = slices.DeleteFunc(t.entries, match)
}

// syncWithIPVS forgets the connections of removed backends, as with expire_nodest_conn, and lets IPVS count the others.
// It also counts the idle connections of the VIPs for which hasLeft returns true, so that the speaker flushes them.
func (t *connectionTable) syncWithIPVS(servers *ipvs.Fake, hasLeft func(vip netip.Addr) bool) {
	t.remove(func(e tableEntry) bool {
		server, _, _ := servers.VirtualService(e.service)
		return e.isBalanced() && !slices.ContainsFunc(server.Backends, func(b model.Backend) bool { return b.Addr == e.listedBackend() })
	})
	for _, key := range t.counted {
		servers.Connect(key.service, key.backend, 0)
	}
	t.counted = nil
	for _, e := range t.entries {
		if e.isBalanced() && (e.counted || hasLeft(e.To.Addr())) {
			t.counted = append(t.counted, backendKey{e.service, e.listedBackend()})
			servers.Connect(e.service, e.listedBackend(), 1)
		}
	}
}

// scheduleConnection returns the entry that the node's kernel would make for a packet of an unknown connection.
func (n *node) scheduleConnection(client, to netip.AddrPort, isSYN bool) (entry tableEntry, answered bool) {
	f := model.Connection{To: to}.Frontend()
	vip := n.kernel.table.State().VIPs.Find(f.Addr)
	outside := f.Outside()
	if port, isLocal := vip.LocalPort(f); isSYN || (isLocal && port.Tunneled == model.TunnelNone) {
		outside = n.externalSYNService(f)
	}
	if _, marked, _ := n.kernel.ipvs.VirtualService(outside); marked && client.Addr() == outsideAddress(f.Addr) {
		return n.scheduleOn(outside, client)
	}
	return n.scheduleOn(f, client)
}

// scheduleOn does the same for a packet that selects a given virtual service.
func (n *node) scheduleOn(service model.Frontend, client netip.AddrPort) (entry tableEntry, answered bool) {
	f := service.ByAddress()
	entry.Connection = model.Connection{Client: client, To: netip.AddrPortFrom(f.Addr, f.Port), SourceIP: n.sourceIP(f.Addr), Replied: true}
	vip := n.kernel.table.State().VIPs.Find(f.Addr)
	if vip != nil && service.Mark == 0 { // chain mark-port-range
		if marked, isRange := vip.MarkedService(vip.LeaderOf(f), model.Mark.IsRange); isRange {
			service = marked.Frontend
		}
	}
	server, _, _ := n.kernel.ipvs.VirtualService(service)
	isOutside := client.Addr() == outsideAddress(f.Addr)
	if vip.UsesServiceProxy(f) { // any address stands for the choice of this node's kube-proxy
		entry.Backend, entry.DNAT = netip.AddrPortFrom(n.podNetworks[f.Addr.BitLen()/128].Addr(), f.Port), true
		return entry, true
	}
	if vip == nil || !server.TakesConnections() {
		return entry, false
	}
	backend := chooseByHash(client, server.Backends)
	backend.Addr = netip.AddrPortFrom(backend.Addr.Addr(), cmp.Or(backend.Addr.Port(), f.Port))
	sees := func(source model.SNATSource) bool {
		return slices.Contains(vip.SNATs, model.SNAT{VIP: f.Addr, Proto: f.Proto, Backend: backend.Addr, Source: source})
	}
	entry.service, entry.Backend, entry.untracked = server.Frontend, backend.Addr, backend.Forwarding != model.Masquerade
	switch {
	case entry.untracked, isOutside && sees(model.FromClient):
		entry.SourceIP = client.Addr()
	case sees(model.FromVIP):
		entry.SourceIP = f.Addr
	}
	return entry, true
}

// throughLocalTunnel returns the node whose pod gets a packet of an entry, with the entry that it has or would make. That is
// another node if the entry leads through a tunnel of externalTrafficPolicy Local.
func (n *node) throughLocalTunnel(entry tableEntry, isSYN bool) (at *node, there tableEntry, answered bool) {
	f := entry.Frontend()
	if !entry.service.Mark.IsOutside() || !n.kernel.table.State().VIPs.Find(f.Addr).IsLocalPort(f) {
		return n, entry, true
	}

	at = n.hostOf(entry.Backend.Addr())
	if at.kernel == nil || at.dropStep != "" {
		return n, entry, false
	}
	if known, found := at.kernel.connections.find(entry.Client, entry.To); found {
		return at, known, true
	}
	if isSYN && !at.kernel.table.State().VIPs.Find(f.Addr).ReceivesTunneled(f) {
		return n, entry, false
	}
	there, answered = at.scheduleOn(f, entry.Client)
	there.counted = entry.counted
	return at, there, answered
}

// chooseByHash is like mh: all nodes choose alike, and a backend that comes or goes moves only its own share.
func chooseByHash(client netip.AddrPort, backends []model.Backend) model.Backend {
	score := func(b model.Backend) string {
		if b.Weight == 0 {
			return ""
		}
		return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, client, b.Addr)))
	}
	return slices.MaxFunc(backends, func(a, b model.Backend) int { return cmp.Compare(score(a), score(b)) })
}

// flushingTable is a process's way to the nftables table. Unlike the fake, it removes entries from conntrack.
type flushingTable struct {
	*nftables.Fake
	kernel  *kernel
	process *process
}

func (f flushingTable) Flush(stale model.StaleFlows) error {
	f.process.locked(func() {
		f.kernel.connections.remove(func(e tableEntry) bool {
			toLastHolder := !f.process.dead && e.Backend == e.To && !e.Passed && slices.Contains(stale.Bound, e.To.Addr())
			if toLastHolder && stale.Redirected != nil {
				stale.Redirected(e.Connection)
			}
			return toLastHolder
		})
	})
	return f.Fake.Flush(stale)
}
