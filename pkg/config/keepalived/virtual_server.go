package keepalived

import (
	"cmp"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

var portBounds = bounds{0, math.MaxUint16, 0}

// service identifies a virtual server.
type service struct {
	vip      netip.Addr
	protocol string
	port     int
}

// addFrontends converts the virtual_server blocks of all files, and adds them to their VIPs as frontends.
func (c *converter) addFrontends(out *lbFile, configs []*config) {
	vips := map[netip.Addr]*lbVIP{}
	for _, vip := range out.VIPs {
		vips[vip.source.Addr()] = vip
	}

	known := map[service]frontend{}
	files := map[service]int{}
	for _, f := range configs {
		for _, next := range f.readVirtualServers(vips) {
			next.useHostsAsBackends(out.Hosts)
			key := service{next.vip, next.Protocol, next.Port}
			files[key]++
			first, repeated := known[key]
			if !repeated {
				known[key] = next
				vip := vips[next.vip]
				vip.Frontends = append(vip.Frontends, next)
				vip.OpenPorts = !vip.source.closed
			} else if !first.equal(next) {
				c.problems.add(next.from, "this virtual_server differs from the one at %s. All hosts share one lb.yaml, "+
					"so make the block identical in all files. If the blocks differ because each host forwards only to itself, "+
					"use \"hostChecks\" in lb.yaml instead of a virtual server", first.from.place)
			}
		}
	}

	for _, vip := range out.VIPs {
		for _, f := range vip.Frontends {
			if files[service{f.vip, f.Protocol, f.Port}] < vip.files {
				c.problems.add(f.from, "this virtual_server is missing from the file of another host that has the same VIP. "+
					"All hosts share one lb.yaml, so add the block to all files")
			}
		}
	}
}

func (f *frontend) equal(other frontend) bool {
	other.from = f.from
	return reflect.DeepEqual(*f, other)
}

// useHostsAsBackends changes the kind of the backends to Nodes if the real servers are exactly the hosts that run
// fairlead-lb. With that kind, fairlead-lb prepares the hosts for direct server return (DSR).
func (f *frontend) useHostsAsBackends(hosts []string) {
	if slices.Equal(f.Backends.Addresses, slices.Sorted(slices.Values(hosts))) {
		f.Backends.Kind = string(v1alpha1.BackendNodes)
		f.Backends.Addresses = nil
	}
}

func (f *config) readVirtualServers(vips map[netip.Addr]*lbVIP) (frontends []frontend) {
	groups := map[string][]*statement{}
	for _, s := range f.root.takeAll("virtual_server_group") {
		name := s.takeValue(0)
		groups[name] = append(groups[name], s.block...)
	}

	for _, s := range f.root.takeAll("virtual_server") {
		if !s.has("real_server") {
			f.skip(s, "this virtual_server is not converted, because it has no real_server. keepalived also ignores it")
			continue
		}
		for _, target := range f.readTargets(s, groups) {
			if f.output.err() != nil {
				return nil
			}
			if vips[target.Addr()] == nil {
				f.reject(s, "%s is not a VIP of any vrrp_instance. "+
					"Add it to virtual_ipaddress, or remove the virtual server", target.Addr())
				continue
			}
			if out := f.readVirtualServer(s, target); len(out.Backends.Addresses) > 0 {
				f.keepMeaning(s, &out)
				frontends = append(frontends, out)
			}
		}
	}

	for _, s := range f.root.byKeyword["virtual_server_group"] {
		if len(s.block) > 0 && !s.block[0].read {
			f.skip(s, "omitted because no virtual server uses it")
		}
	}
	return frontends
}

// readTargets returns the addresses and ports of a virtual server.
func (f *config) readTargets(s *statement, groups map[string][]*statement) (targets []netip.AddrPort) {
	add := func(at *statement, address, port string) {
		f.output.spend(address)
		target, ok := parseEndpoint(address, port)
		if !ok || target.Port() == 0 {
			f.reject(at, "only a single address with a port can be converted, not a fwmark or a range. "+
				"Add the ports to \"frontends\" in lb.yaml by hand, and use \"endPort\" for a port range")
			return
		}
		targets = append(targets, target)
	}

	if s.takeValue(0) != "group" {
		add(s, s.takeValue(0), s.takeValue(1))
		return targets
	}

	for _, entry := range groups[s.takeValue(1)] {
		if f.output.err() != nil {
			return nil
		}
		entry.read = true
		add(entry, entry.keyword, entry.takeValue(0))
	}
	if len(targets) == 0 {
		f.reject(s, "the group has no entry with an address and a port. Add such entries to its virtual_server_group")
	}
	return targets
}

// parseEndpoint reads an address and an optional port.
func parseEndpoint(address, port string) (netip.AddrPort, bool) {
	if strings.Contains(address, ":") {
		address = "[" + address + "]"
	}
	endpoint, err := netip.ParseAddrPort(address + ":" + cmp.Or(port, "0"))
	return endpoint, err == nil
}

// readVirtualServer converts a virtual server. Missing settings get keepalived's defaults.
func (f *config) readVirtualServer(s *statement, target netip.AddrPort) frontend {
	out := frontend{
		Port:      int(target.Port()),
		Protocol:  f.readChoice(s.take("protocol"), "TCP", "UDP", "SCTP"),
		Scheduler: cmp.Or(f.readChoice(s.take("lvs_sched"), schedulers...), "wlc"),
		vip:       target.Addr(),
		from:      s,
	}
	f.output.spend(out.Protocol, out.Scheduler)

	if persistence := s.take("persistence_timeout"); persistence != nil {
		out.AffinitySeconds = 360
		if len(persistence.values) > 0 {
			out.AffinitySeconds = f.number(persistence, bounds{0, 86400, 0})
		}
	}

	weights := f.readRealServers(s, &out)
	if len(weights) == 0 {
		f.reject(s, "this virtual_server has no real_server that can be converted. Add one, or remove the virtual_server")
		return out
	}
	if out.HealthCheck != nil {
		f.readQuorum(s, &out, weights)
	} else if quorum := s.take("quorum"); quorum != nil {
		f.skip(quorum, "the quorum is not converted, because this virtual_server has no health check that could be converted")
	}
	return out
}

// schedulers lists the IPVS schedulers that keepalived accepts.
var schedulers = strings.Fields("rr wrr lc wlc lblc lblcr dh sh mh fo ovf sed nq twos")

// readChoice returns the value of a statement if it is one of choices. It returns "" if the statement is nil, or after
// reporting any other value.
func (f *config) readChoice(s *statement, choices ...string) string {
	if s == nil {
		return ""
	}
	value := s.takeValue(0)
	ignoresCase := s.keyword == "protocol" || f.fragments
	for _, choice := range choices {
		if choice == value || (ignoresCase && strings.EqualFold(choice, value)) {
			return choice
		}
	}
	if f.fragments {
		f.reject(s, "%q is not supported. Use one of %s", yamlfile.Shorten(value), strings.Join(choices, ", "))
	} else {
		f.skip(s, "this setting is not converted, because keepalived ignores any value other than "+strings.Join(choices, ", "))
	}
	return ""
}

// keepMeaning makes keepalived's implicit defaults explicit in a frontend, so that it behaves the same in fairlead-lb.
// It reports a problem where lb.yaml cannot express keepalived's behavior.
func (f *config) keepMeaning(s *statement, out *frontend) {
	if out.Protocol == "" {
		out.Protocol = "UDP"
		f.advice.add(s, "no protocol is set, so UDP is used, as in keepalived. If you meant TCP, add \"protocol TCP\"")
	}

	if out.HealthCheck != nil {
		f.differs("a checked real server")
	}
	if slices.Contains([]string{"sh", "dh", "mh"}, out.Scheduler) {
		f.differs("the scheduler " + out.Scheduler)
	}

	hashesPort := s.has("mh-port")
	if out.Scheduler == "mh" && !hashesPort {
		// Without mh-port, keepalived's mh scheduler hashes only the client's address and not its port. In lb.yaml, mh
		// does the same if session affinity is on, so set an affinity of at least one second.
		out.AffinitySeconds = max(out.AffinitySeconds, 1)
	}

	if ops := s.take("ops"); ops != nil && out.Protocol == "UDP" {
		f.reject(ops, "one-packet scheduling is not supported, so all packets from one client port go to the same backend. "+
			"Remove the line if that is acceptable")
	} else if ops != nil {
		f.skip(ops, "one-packet scheduling (ops) is not converted, because keepalived only applies it to UDP")
	}

	if out.Forwarding == string(v1alpha1.ForwardMasquerade) {
		f.problems.add(s, "NAT is converted to Masquerade (SNAT), so the backends no longer see the client's IP address. "+
			"If they need it, either set \"forwarding\" to Direct and add the VIP to lo on the backends, or set \"proxyProtocol\". "+
			"Otherwise no change is needed")
	} else if out.HealthCheck != nil && len(out.HealthCheck.LastResort) > 0 {
		f.problems.add(s.take("sorry_server"), "this sorry_server is converted to healthCheck.lastResort. "+
			"Connections to it use SNAT, so it no longer sees the client's IP address. "+
			"If that is not acceptable, remove healthCheck.lastResort from lb.yaml")
	}
}

// serverSettings are the settings of a real server that all backends of a frontend share in lb.yaml.
type serverSettings struct {
	port, maxConnections int
	forwarding           v1alpha1.Forwarding
	check                *healthCheck
}

// readRealServers fills in the backends of a frontend, and returns their weights.
func (f *config) readRealServers(virtual *statement, out *frontend) (weights []int) {
	var first serverSettings
	seen := map[netip.AddrPort]bool{}
	out.Backends.Weights = map[string]int{}
	for _, s := range virtual.takeAll("real_server") {
		f.output.spend(s.takeValue(0), s.takeValue(1))
		server, ok := parseEndpoint(s.takeValue(0), s.takeValue(1))
		if !ok {
			f.reject(s, "%q is not an IP address and a port. Use a value such as 192.0.2.20 80", yamlfile.Shorten(strings.Join(s.values, " ")))
			continue
		}
		if seen[server] {
			f.skip(s, onlyTheFirst)
			continue
		}
		seen[server] = true

		settings := f.readServerSettings(scope{virtual, s}, server, out.Port)
		if len(weights) == 0 {
			first = settings
		}
		if !reflect.DeepEqual(settings, first) {
			f.problems.add(s, "the port, forwarding method, connection limit or health check differs from the first real_server, "+
				"but in lb.yaml all backends of a port share these settings. Use the same settings for every real_server")
		}

		weight := f.number(scope{virtual, s}.take("weight"), bounds{0, math.MaxUint16, 1})
		weights = append(weights, weight)
		out.Backends.Addresses = append(out.Backends.Addresses, server.Addr().String())
		if weight != 1 {
			out.Backends.Weights[server.Addr().String()] = weight
		}
	}

	slices.Sort(out.Backends.Addresses)
	out.Forwarding = string(first.forwarding)
	out.HealthCheck = first.check
	out.Backends.MaxConnections = first.maxConnections
	if first.port != out.Port {
		out.Backends.Port = first.port
	}
	return weights
}

// readServerSettings reads the settings of a real_server, which is the innermost of blocks.
func (f *config) readServerSettings(blocks scope, server netip.AddrPort, frontendPort int) serverSettings {
	s := blocks[len(blocks)-1]
	settings := serverSettings{
		port:           cmp.Or(int(server.Port()), frontendPort),
		maxConnections: f.number(s.take("uthreshold"), bounds{0, math.MaxInt32, 0}),
		forwarding:     f.readForwarding(blocks.take("lvs_method")),
	}
	settings.check = f.readHealthCheck(blocks, server.Addr(), settings.port)
	if settings.forwarding != v1alpha1.ForwardMasquerade && settings.port != frontendPort {
		f.notes.add(s, "the port of this real_server is only used for the health check, because DR and TUN cannot change the destination port")
		settings.port = frontendPort
	}
	return settings
}

func (f *config) readForwarding(s *statement) v1alpha1.Forwarding {
	switch f.readChoice(s, "NAT", "DR", "TUN") {
	case "DR":
		return v1alpha1.ForwardDirect
	case "TUN":
		if kind := s.takeValue(2); kind != "" && kind != "ipip" {
			f.reject(s, "tunnel type %s is not supported. Configure the backends to accept IPIP", yamlfile.Shorten(kind))
		}
		return v1alpha1.ForwardTunnel
	}
	return v1alpha1.ForwardMasquerade
}
