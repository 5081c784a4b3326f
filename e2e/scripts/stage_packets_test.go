package scripts

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/stories"
	"github.com/fairlead/fairlead/pkg/model"
)

// packetTrace follows new connections to a frontend through the kernels, on every way that they can take.
type packetTrace struct {
	*stage
	reply    stories.Reply
	frontend model.Frontend
	client   netip.Addr
	// firstConnection is the first way through IPVS that has led to an answer.
	firstConnection *namedConnection
}

// namedConnection is the client's long connection to a frontend, with the name of its backend.
type namedConnection struct {
	connection
	name string
}

// sendRequest returns what the client sees of a frontend. The caller holds mu.
func (s *stage) sendRequest(f stories.Frontend) stories.Reply {
	j := &packetTrace{stage: s, reply: stories.Reply{Frontend: f}, frontend: model.Frontend{Addr: f.At.Addr(), Port: f.At.Port(), Proto: model.TCP}}
	if f.UDP {
		j.frontend.Proto = model.UDP
	}
	j.client = netip.MustParseAddr(s.Layout().Client[f.At.Addr().BitLen()/128])
	entries := s.entryNodes(f.At.Addr())
	if len(entries) == 0 {
		j.fail(errors.New("no node announces the address"))
	}
	for _, n := range entries {
		j.reply.Via = append(j.reply.Via, n.name)
		j.fail(j.enterNode(n))
	}
	if !f.UDP {
		j.keepConnection()
		j.reply.IdleClientHangs = s.keepIdleClient(f)
		s.openIdleConnections(j.frontend)
	}
	return j.reply
}

func (j *packetTrace) fail(err error) {
	if err != nil && j.reply.Failure == "" {
		j.reply.Failure = err.Error()
	}
}

func (j *packetTrace) enterNode(n *node) error {
	f := j.frontend
	if !n.isLinkUpTo(f.Addr) {
		return fmt.Errorf("packets do not reach %s and return", n.name)
	}
	if !n.isLocal(f.Addr) {
		return fmt.Errorf("%s lacks the address", n.name)
	}
	vip := n.kernel.table.State().VIPs.Find(f.Addr)
	if vip == nil {
		return fmt.Errorf("%s has no rules for the address", n.name)
	}
	for _, r := range vip.PortRanges {
		if r.Contains(f) {
			f = r.Frontend
		}
	}
	excludes := func(r model.SourceRanges) bool { return r.Frontend == f && !isIn(r.Networks.Prefixes(), j.client) }
	lacksRelay := func(r model.Relayed) bool {
		return r.Frontend == f && (r.Refused || j.faults.Has(n.name, "kill-relay"))
	}
	switch {
	case slices.ContainsFunc(vip.SourceRanges, excludes), !slices.Contains(n.kernel.table.Open(), f):
		return fmt.Errorf("%s has the port closed", n.name)
	case slices.Contains(vip.AwaitingPod, f):
		return fmt.Errorf("%s drops new connections, because it has no pod", n.name)
	case slices.ContainsFunc(vip.Relayed, lacksRelay):
		return fmt.Errorf("%s refuses clients of the relay", n.name)
	case vip.UsesServiceProxy(f) && n.isTakenByHostPort(f):
		return fmt.Errorf("a host port of %s takes the connection", n.name)
	case vip.UsesServiceProxy(f):
		return j.viaKubeProxy(n, true)
	}
	leader := vip.LeaderOf(f)
	for _, key := range []model.Frontend{n.externalSYNService(leader), leader.Range(), f} {
		if _, marked := vip.VirtualService(key); marked {
			return j.balance(n, vip, key)
		}
	}
	return j.deliverToServer(n, n.sourceIP(f.Addr), f.Port, true)
}

// isTakenByHostPort reports whether a host port has the number of a frontend, and no rule leads past it.
func (n *node) isTakenByHostPort(f model.Frontend) bool {
	takes := func(port model.Frontend) bool { return port.Port == f.Port && port.Proto == f.Proto }
	avoids := func(r model.HostPortRedirect) bool { return r.Frontend == f && r.NodePort != 0 }
	return slices.ContainsFunc(n.hostPorts, takes) && !slices.ContainsFunc(n.kernel.table.State().HostPortRedirects, avoids)
}

// balance follows the backends of a virtual service.
func (j *packetTrace) balance(n *node, vip *model.VIP, key model.Frontend) error {
	server, _, _ := n.kernel.ipvs.VirtualService(key)
	if !server.TakesConnections() || slices.Contains(n.missingModules, model.ModuleIPVS) {
		return fmt.Errorf("%s has no backend", n.name)
	}
	j.recordZeroWeight(n, server)
	backends := slices.DeleteFunc(server.Backends, func(b model.Backend) bool { return b.Weight == 0 })
	chosen := n.number % len(backends) // the client's backend with persistence
	hashesAddress := server.Scheduler == model.Maglev || server.Scheduler == model.SourceHash
	if hashesAddress {
		chosen = 0
	}
	for i, b := range backends {
		before := len(j.reply.Answers)
		if err := j.forward(n, vip, key, b); err != nil {
			j.fail(fmt.Errorf("%s sends connections to %v, but %w", n.name, b.Addr, err))
		} else if j.firstConnection == nil && !key.Mark.IsDecap() && len(j.reply.Answers) == before+1 {
			opened := connection{entryNode: n, vip: vip.Addr, service: key, port: j.frontend.Port, backend: b.Addr}
			j.firstConnection = &namedConnection{opened, j.reply.Answers[before].Backend}
		}
		seesAnswer := b.Forwarding == model.Masquerade && len(j.reply.Answers) > before
		n.kernel.counters.add(j.client, j.frontend, backendKey{key, b.Addr}, seesAnswer)
		if j.faults.Has(stories.Cluster, "outsider") {
			n.kernel.counters.add(j.client.Next(), j.frontend, backendKey{key, b.Addr}, false)
		}
		if (server.Persistence > 0 || hashesAddress) && i != chosen && j.reply.Failure == "" {
			j.reply.Answers = j.reply.Answers[:before]
		}
	}
	return nil
}

// recordZeroWeight lists the pods that get no connections. A pod that drains beside a NodePort gets them through kube-proxy.
func (j *packetTrace) recordZeroWeight(n *node, server model.VirtualService) {
	if slices.ContainsFunc(server.Backends, func(b model.Backend) bool { return b.Weight > 0 && b.Addr.Port() >= firstNodePort }) {
		return
	}
	for _, b := range server.Backends {
		for _, p := range j.pods {
			if b.Weight == 0 && p.address(j.client.Is4()) == b.Addr.Addr() {
				j.reply.ZeroWeight = append(j.reply.ZeroWeight, stories.ZeroWeightPod{Name: p.Name, Node: n.name})
			}
		}
	}
}

func (j *packetTrace) forward(n *node, vip *model.VIP, key model.Frontend, b model.Backend) error {
	addr := b.Addr.Addr()
	host := n.hostOf(addr)
	if b.Forwarding == model.Masquerade || host == nil || host == n {
		keepsSource := func(t model.SNAT) bool { return t.Backend.Addr() == addr && t.Source == model.FromClient }
		return j.deliverToServer(n, addr, b.Addr.Port(), b.Forwarding != model.Masquerade || slices.ContainsFunc(vip.SNATs, keepsSource))
	}
	if err := n.checkReaches(host.addresses[0]); err != nil {
		return err
	}
	there := host.kernel.table.State().VIPs.Find(key.Addr)
	if _, isDSR := vip.DivertedDSRService(key.ByAddress()); isDSR {
		key = key.ByAddress()
	} else if there != nil && key.Mark != 0 && !key.Mark.IsRange() { // each node decides by itself which ports share the services of a range
		key = there.LeaderOf(j.frontend).Outside()
	}
	decap, unwraps := there.VirtualService(key.Decap())
	isLocal := host.isLocal(key.Addr) || slices.Contains(host.kernel.addresses.DecapVIPs(), key.Addr)
	if _, isTransparent := there.VirtualService(key.Outside()); isTransparent && isLocal {
		unwraps = true // also after a health check has removed its last pod
	}
	switch {
	case b.Forwarding != model.Direct && host.dropStep != "" && host.dropStep != model.StepAnswered:
		return fmt.Errorf("%s drops packets in tunnels", host.name)
	case b.Forwarding == model.Tunnel && !slices.Contains(host.kernel.addresses.TunnelsUp(), model.TunnelDevice(key.Addr, addr)):
		return fmt.Errorf("the tunnel device of %s is down", host.name)
	case !host.isLinkUpTo(key.Addr):
		return fmt.Errorf("the replies of %s do not reach the client", host.name)
	case there.IsLocalPort(key) && isLocal && slices.Contains(host.kernel.table.State().TunnelPeers, n.sourceIP(addr)):
		return j.leaveLocalTunnel(host, there, key.ByAddress())
	case there.IsDSRBackend(key.ByAddress()), slices.Contains(host.addresses, addr) && host.choosesItself(key):
		return j.deliverToServer(host, addr, b.Addr.Port(), true)
	case unwraps && slices.Contains(host.kernel.table.State().TunnelPeers, n.sourceIP(addr)):
		if !decap.TakesConnections() {
			return fmt.Errorf("%s drops new connections, because it has no pod", host.name)
		}
		return j.balance(host, there, key.Decap())
	}
	return fmt.Errorf("%s does not take the packets", host.name)
}

// leaveLocalTunnel follows a connection that another node has passed on, with externalTrafficPolicy Local.
func (j *packetTrace) leaveLocalTunnel(n *node, vip *model.VIP, f model.Frontend) error {
	if !vip.ReceivesTunneled(f) {
		return fmt.Errorf("%s drops new connections, because it has no pod", n.name)
	}
	// The connection belongs to the node at which it has entered.
	defer func(first *namedConnection) { j.firstConnection = first }(j.firstConnection)
	return j.balance(n, vip, f)
}

// choosesItself reports whether a node that balances a forwarded packet again keeps it. A hash repeats the sender's choice.
func (n *node) choosesItself(key model.Frontend) bool {
	server, exists, _ := n.kernel.ipvs.VirtualService(key)
	isOther := func(b model.Backend) bool { return b.Weight > 0 && !slices.Contains(n.addresses, b.Addr.Addr()) }
	hasVIP := func(b model.DSRBackend) bool { return b.Addr == key.Addr }
	if !exists || !n.isLocal(key.Addr) && !slices.ContainsFunc(n.kernel.addresses.DSRBackends(), hasVIP) {
		return false
	}
	return server.Scheduler.Slots() > 0 || !slices.ContainsFunc(server.Backends, isOther)
}

// firstNodePort is the beginning of Kubernetes' default range.
const firstNodePort = 30000

// deliverToServer finds the server that listens at an address.
func (j *packetTrace) deliverToServer(from *node, addr netip.Addr, port uint16, sawClient bool) error {
	if err := from.checkConnects(addr); err != nil {
		return err
	}
	if !sawClient && from.isBlockedByPolicy(addr) {
		return errors.New("a NetworkPolicy drops connections with SNAT")
	}
	name := "server"
	pod := slices.IndexFunc(j.pods, func(p storyPod) bool { return p.address(addr.Is4()) == addr })
	switch host := from.hostOf(addr); {
	case pod >= 0:
		name = j.pods[pod].Name
	case host == nil:
	case !slices.Contains(host.addresses, addr):
		return errors.New("no pod has the address")
	case port >= firstNodePort:
		return j.viaKubeProxy(host, false)
	default:
		name = host.name
	}
	j.reply.Answers = append(j.reply.Answers, stories.Answer{Backend: name, SawClient: sawClient})
	return nil
}

// reachesNoPod reports whether an address is a NodePort whose Service has ready pods, of which the node reaches none.
func (s *stage) reachesNoPod(nodePort netip.AddrPort) bool {
	host, hasPod := s.hostOf(nodePort.Addr()), false
	if host == nil || nodePort.Port() < firstNodePort {
		return false
	}
	for _, service := range s.Services() {
		hasPort := slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return p.NodePort == int32(nodePort.Port()) })
		for _, p := range s.pods {
			if !hasPort || p.Service != service.Name || p.Unready {
				continue
			}
			if host.checkConnects(p.address(nodePort.Addr().Is4())) == nil {
				return false
			}
			hasPod = true
		}
	}
	return hasPod
}

// viaKubeProxy is kube-proxy. It prefers ready pods to those that terminate.
func (j *packetTrace) viaKubeProxy(n *node, atVIP bool) error {
	services := j.Services()
	at := slices.IndexFunc(services, func(s *corev1.Service) bool { return s.Name == j.reply.Service })
	if at < 0 {
		return errors.New("kube-proxy does not know the Service")
	}
	service := services[at]
	isProxied := func(entry corev1.LoadBalancerIngress) bool { return *entry.IPMode == corev1.LoadBalancerIPModeVIP }
	if atVIP && !slices.ContainsFunc(service.Status.LoadBalancer.Ingress, isProxied) {
		return errors.New("kube-proxy does not know the address")
	}
	local := service.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
	for _, terminating := range []bool{false, true} {
		pods := slices.DeleteFunc(slices.Clone(j.pods), func(p storyPod) bool {
			return p.Service != service.Name || p.Unready || j.notReady[p.Node] || p.Terminating != terminating || local && p.Node != n.name
		})
		if len(pods) == 0 {
			continue
		}
		if service.Spec.SessionAffinity == corev1.ServiceAffinityClientIP {
			pods = pods[n.number%len(pods):][:1]
		}
		for _, p := range pods {
			j.fail(j.deliverToServer(n, p.address(j.client.Is4()), 0, local && atVIP))
		}
		return nil
	}
	return fmt.Errorf("kube-proxy of %s has no endpoint", n.name)
}

// keepConnection notices that the long connection has lost its node or its backend, and opens the next one.
func (j *packetTrace) keepConnection() {
	f := j.reply.Frontend
	if c := j.connections[f]; c != nil {
		c.updateState()
		if c.broken != nil {
			j.reply.Broken = stories.Break{Backend: c.brokenBackend(), Why: c.broken.Error(), Node: c.entryNode.name, Waited: c.hangsFor()}
		} else if j.staysOpen(c) {
			j.reply.Hangs = c.hangsFor()
			return
		}
		c.close()
	}
	j.connections[f] = j.firstConnection
}

// brokenBackend names the pod of a connection, or the node if the backend is a NodePort that has lost its power.
func (c *namedConnection) brokenBackend() string {
	host := c.entryNode.hostOf(c.backend.Addr())
	if host != nil && host.kernel == nil && slices.Contains(host.addresses, c.backend.Addr()) {
		return host.name
	}
	return c.name
}

// keptAfterMove is how long the client keeps a connection through an old holder. It outlasts the time in which both holders
// must confirm the handover. Five minutes would make stories slow.
const keptAfterMove = 15 * time.Second

// staysOpen reports whether both ends keep a connection. The client leaves a backend that an edit has replaced.
func (j *packetTrace) staysOpen(c *namedConnection) bool {
	if !c.hangsSince.IsZero() {
		return true
	}
	if !c.movedAt.IsZero() && time.Since(c.movedAt) > keptAfterMove {
		return false
	}
	weight, _ := c.weight()
	isWanted := weight > 0 || j.isDraining(c.name) || len(j.faults) > 0
	return isWanted && !j.silentBackends[c.backend.Addr()]
}

func (j *packetTrace) isDraining(pod string) bool {
	return slices.ContainsFunc(j.pods, func(p storyPod) bool { return p.Name == pod && (p.Unready || p.Terminating) })
}
