package datapath

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// NAT rules apply only to the first packet of a connection, so a change of the kernel state can leave stale conntrack
// entries. Apply only queues them in Datapath.flowsToFlush, because deleting them takes a read of the whole table.

// FlushLocalConnections deletes the conntrack entries that have become stale, and that have been queued for deletion
// since its last call. It reads the whole conntrack table, so a call may take long. It may run at the same time as
// Apply.
func (d *Datapath) FlushLocalConnections() error {
	d.mu.Lock()
	stale := d.flowsToFlush
	d.flowsToFlush = model.StaleFlows{}
	for _, egress := range d.egressSNATs {
		// Egress SNAT starts only once the VIP is bound, so the pod's earlier flows still have the wrong source
		// address.
		if slices.Contains(stale.Bound, egress.VIP) {
			stale.AddPod(egress.Pod)
		}
	}
	d.mu.Unlock()

	if len(stale.Bound) == 0 || d.Arrived == nil {
		return d.kernel.Table.Flush(stale)
	}
	var redirected []model.Connection
	stale.Redirected = func(c model.Connection) { redirected = append(redirected, c) }
	err := d.kernel.Table.Flush(stale)
	d.Arrived(stale.Bound, redirected)
	return err
}

// QueueUDPEndpoints makes the next FlushLocalConnections delete the conntrack entries of UDP flows that another
// program, such as kube-proxy, has DNATed to an address that is no longer among the given endpoints.
func (d *Datapath) QueueUDPEndpoints(endpoints []model.UDPEndpoints) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.flowsToFlush.Endpoints = append(d.flowsToFlush.Endpoints, endpoints...)
}

// queueDeadBackendFlush queues the backends whose node has newly been found dead, so that FlushLocalConnections deletes the
// conntrack entries of the connections that they never answered. It skips VIPs that this node does not serve, because
// the node has no connections for them.
func (s *applyStep) queueDeadBackendFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, vip := range s.want.VIPs.Since(s.previousVIPs) {
		if old == nil || vip == nil || !s.heldVIPs[vip.Addr] {
			continue
		}
		for _, dead := range vip.Dead {
			if !slices.Contains(old.Dead, dead) {
				s.flowsToFlush.Dead = append(s.flowsToFlush.Dead, dead)
			}
		}
	}
}

// inheritEgress records the pods to which the previous speaker has given a VIP as source IP. If the VIP has moved since, the
// replies to their UDP flows go to another node until queueEgressFlush has noticed the change.
func (s *applyStep) inheritEgress(pods []netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.egressSNATs = model.Map(pods, func(pod netip.Addr) model.Egress { return model.Egress{Pod: pod} })
}

// queueEgressFlush queues the pods whose egress SNAT has changed in the nftables table, so that FlushLocalConnections
// deletes their stale conntrack entries.
func (s *applyStep) queueEgressFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for was, is := range model.Changes(s.egressSNATs, s.tableContent.Egress, model.Egress.Compare) {
		s.flowsToFlush.AddPod(was.Pod)
		s.flowsToFlush.AddPod(is.Pod)
	}
	s.egressSNATs = s.tableContent.Egress
}

// queueDSRDrainFlush queues the TCP frontends in which a DSR backend has begun to drain, so that FlushLocalConnections
// deletes their conntrack entries. Otherwise IPVS would drop the first SYN of each client that reuses the source port
// of an earlier connection to that backend.
func (s *applyStep) queueDSRDrainFlush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, vip := range s.want.VIPs.Since(s.previousVIPs) {
		if vip == nil || !s.heldVIPs[vip.Addr] {
			continue
		}
		for _, service := range vip.VirtualServices {
			was, _ := old.VirtualService(service.Frontend)
			if service.Proto == model.TCP && beginsDSRDrain(was.Backends, service.Backends) {
				ports, _ := vip.PortRange(service.Frontend)
				s.flowsToFlush.Draining = append(s.flowsToFlush.Draining, ports)
			}
		}
	}
}

// beginsDSRDrain reports whether the weight of a DSR backend has changed to 0.
func beginsDSRDrain(before, now []model.Backend) bool {
	return slices.ContainsFunc(now, func(b model.Backend) bool {
		if b.Weight > 0 || b.Forwarding == model.Masquerade {
			return false
		}
		i, found := slices.BinarySearchFunc(before, b, model.Backend.Compare)
		return found && before[i].Weight > 0
	})
}

// readConntrackSettings sets want.StrictConntrack. It also sets want.ShortTimeouts to true if the node's conntrack timeouts are so short that an open TCP
// connection can look closed. The rules of nftables/rules/port-reuse.nft recognise a closed connection by its timeout,
// so they are then left out. The timeout sysctls are read again whenever the cache of the addresses is not valid, which
// is the case at each resync.
func (s *applyStep) readConntrackSettings() {
	s.want.ShortTimeouts = s.tableContent.ShortTimeouts
	s.want.StrictConntrack = s.tableContent.StrictConntrack
	if s.cacheValidity[LayerAddresses] != cacheValid {
		s.want.ShortTimeouts = len(s.kernel.Sysctls.ShortTimeouts()) > 0
		s.want.StrictConntrack = s.kernel.Sysctls.StrictConntrack()
	}
}
