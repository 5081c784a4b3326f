package connections

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/lab/traffic"
)

// The ports of the servers. The second is in the port ranges, and is the other target port.
const (
	serverPort  = 9000
	rangePort   = 9100
	proxiedPort = 8080
)

var listens = []string{"tcp:9000", "udp:9000", "tcp:9100", "udp:9100", "proxied:8080"}

// The forwarding modes.
const (
	masquerade   = "Masquerade"
	transparent  = "Transparent"
	direct       = "Direct"
	tunnel       = "Tunnel"
	serviceProxy = "ServiceProxy"
)

// mode is a dual-stack Service with a pool of its own, or two VIPs of fairlead-lb.
type mode struct {
	name, forwarding string
	// selector selects the pods, and defaults to "app: web". backends is the field of that name.
	selector, backends string
	// pool, service and frontend are more fields of a VIPPool, a Service or a frontend of lb.yaml.
	pool, service, frontend string
	local, portRange        bool
	proxyProtocol, egress   bool
	// fromPod adds clients in the pod "user".
	fromPod bool
	// hops is the number of nodes that announce the VIPs by BGP.
	hops int

	addresses []netip.Addr // set by the run
}

// row is the traffic from one host to one address of a mode.
type row struct {
	*mode
	host   string
	target traffic.Target
}

func (m *mode) isDSR() bool { return m.forwarding == direct || m.forwarding == tunnel }

func (m *mode) keepsClientIP() bool {
	return m.forwarding == transparent || m.isDSR() || m.local || m.proxyProtocol
}

// objects returns the VIPPool and the Service. common has the fields of all pools.
func (m *mode) objects(common string) string {
	pool := []string{common, m.pool, "forwarding: " + m.forwarding, "autoAssign: false", "reuseDelaySeconds: 0",
		fmt.Sprintf("addresses: ['%s', '%s']", m.addresses[0], m.addresses[1])}
	service := []string{m.service, "type: LoadBalancer", "ipFamilyPolicy: RequireDualStack", "selector: {" + cmp.Or(m.selector, "app: web") + "}"}
	annotations := []string{"fairlead.dev/pool: " + m.name}
	if m.backends != "" {
		pool = append(pool, "backends: {"+m.backends+"}")
	}
	if m.local {
		service = append(service, "externalTrafficPolicy: Local")
	}
	if m.portRange {
		annotations = append(annotations, "fairlead.dev/port-ranges: '9100-9200/TCP,9100-9200/UDP'")
	}
	if m.egress {
		pool, annotations = append(pool, "allowEgress: true"), append(annotations, "fairlead.dev/egress: 'true'")
	}
	if m.proxyProtocol {
		pool, service = append(pool, "proxyProtocol: v2"), append(service, "ports: [{name: http, port: 8080}]")
	} else {
		service = append(service, "ports: [{name: tcp, port: 9000}, {name: udp, port: 9000, protocol: UDP}]")
	}
	return fmt.Sprintf(`---
{apiVersion: fairlead.dev/v1alpha1, kind: VIPPool, metadata: {name: %[1]s}, spec: {%[2]s}}
---
{apiVersion: v1, kind: Service, metadata: {name: %[1]s, annotations: {%[3]s}}, spec: {%[4]s}}
`, m.name, fields(pool...), fields(annotations...), fields(service...))
}

// fields joins the fields of a YAML mapping, and leaves out the empty ones.
func fields(all ...string) string {
	var set []string
	for _, field := range all {
		if field != "" {
			set = append(set, field)
		}
	}
	return strings.Join(set, ", ")
}

// rows returns the traffic of a mode. outside is the host of the external clients, and has the addresses outsideIPs.
func (m *mode) rows(outside string, outsideIPs []netip.Addr) (rows []row) {
	for i, vip := range m.addresses {
		add := func(host string, target traffic.Target) {
			target.Name = fmt.Sprintf("%s from %s over IPv%d", m.name, host, 4+2*i)
			rows = append(rows, row{mode: m, host: host, target: target})
		}
		target := traffic.Target{Address: netip.AddrPortFrom(vip, serverPort), Busy: 3, Idle: 7, Flows: 2, NewEvery: time.Second}
		if m.portRange {
			target.Address = netip.AddrPortFrom(vip, rangePort)
		}
		if m.proxyProtocol {
			target.Address, target.HTTP, target.Flows = netip.AddrPortFrom(vip, proxiedPort), true, 0
		}
		if m.fromPod {
			add(userPod, target)
		}
		if m.keepsClientIP() {
			target.Source = outsideIPs[i]
		}
		add(outside, target)
		if m.egress {
			// Frequent connections show even a short gap in the egress rules.
			add(egressPod, traffic.Target{
				Address: netip.AddrPortFrom(outsideIPs[i], serverPort), Source: vip, Busy: 3, Idle: 2, Flows: 2, NewEvery: time.Second / 4,
			})
		}
	}
	return rows
}
