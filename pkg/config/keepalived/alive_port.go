package keepalived

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// aliveFrontend is a frontend of lb.yaml in the compact YAML style that Alive writes.
type aliveFrontend struct {
	Port            int32        `yaml:"port"`
	Protocol        string       `yaml:"protocol,omitempty"`
	Scheduler       string       `yaml:"scheduler"`
	AffinitySeconds int          `yaml:"affinitySeconds,omitempty"`
	Forwarding      string       `yaml:"forwarding,omitempty"`
	Backends        backends     `yaml:"backends,flow"`
	HealthCheck     *healthCheck `yaml:"healthCheck,flow,omitempty"`
}

// convertPort converts a port of alive.yaml to a frontend. The port's settings are fragments of keepalived.conf, which
// are parsed as a virtual_server with a single real_server. The settings of that real_server apply to all backends.
// Three things differ from the conversion of a keepalived.conf: the protocol defaults to TCP, NAT is not reported as a
// problem, and the mh scheduler also hashes the client's port.
func (a *alive) convertPort(path string, ips []string, in alivePort) aliveFrontend {
	f := &config{converter: &converter{fragments: true}}
	virtual := f.parseFragment(path+".virtual_server_config", in.VirtualServerConfig)
	server := f.parseFragment(path+".raw_check", in.RawCheck)
	server.keyword = "real_server"
	server.values = []string{netip.IPv4Unspecified().String()}

	for _, s := range virtual.takeAll(server.keyword) {
		f.reject(s, "this block is not supported in alive.yaml. List the server in ipvs.ips instead")
	}
	delete(virtual.byKeyword, server.keyword)
	virtual.add(server)

	read := f.readVirtualServer(virtual, netip.AddrPortFrom(netip.IPv4Unspecified(), uint16(in.Port)))
	f.skipForAllServers(scope{virtual, server})
	f.reportUnread(virtual)
	a.addFindings(f.converter)

	hashes := read.Scheduler == "mh" || read.Scheduler == "sh"
	a.losesConnections = a.losesConnections || !hashes
	if read.HealthCheck != nil {
		useAliveDefaults(&read, virtual, server)
	}

	return aliveFrontend{
		Port: in.Port, Protocol: unlessDefault(read.Protocol, "TCP"), Scheduler: read.Scheduler, AffinitySeconds: read.AffinitySeconds,
		Forwarding: unlessDefault(read.Forwarding, string(v1alpha1.ForwardMasquerade)), HealthCheck: read.HealthCheck,
		Backends: backends{Kind: string(v1alpha1.BackendStatic), Addresses: ips, MaxConnections: read.Backends.MaxConnections},
	}
}

func unlessDefault(value, fallback string) string {
	if value == fallback {
		return ""
	}
	return value
}

// skipForAllServers adds a note for the keywords "weight" and "ops" (one-packet scheduling), which an alive.yaml may
// contain but which have no effect there. Weight 0 is an error instead, because no server would receive connections.
func (f *config) skipForAllServers(blocks scope) {
	for _, block := range blocks {
		for _, s := range block.block {
			switch {
			case s.keyword == "weight" && s.takeValue(0) == "0":
				f.reject(s, "with weight 0, no server would receive connections. Use a number from 1 to 65535")
			case s.keyword == "weight":
				f.skip(s, "ignored because this weight applies equally to all servers of the port")
			case s.keyword == "ops":
				f.skip(s, "one-packet scheduling is ignored, because fairlead-lb sends all packets from one client port to the same backend")
			}
		}
	}
}

// useAliveDefaults adjusts a health check to the defaults of alive.yaml. For example, traffic goes to all backends if
// all of them are down. The result must be exactly the same as in older releases, because hosts that run different
// releases compare hashes of their parsed configuration.
func useAliveDefaults(read *frontend, virtual, server *statement) {
	check := read.HealthCheck
	check.WhenAllFail = ""
	namesPort := slices.ContainsFunc(server.block, func(s *statement) bool { return s.has("connect_port") })
	sameProtocol := (check.Type == string(v1alpha1.CheckUDP)) == (read.Protocol == "UDP")
	if sameProtocol && !namesPort {
		check.Port = 0
	}
	if virtual.has("quorum") && virtual.has("sorry_server") {
		check.Quorum = max(check.Quorum, 1)
	}
}

// addFindings copies the problems and notes from the conversion of one port. In these findings, place.file holds the
// path of the YAML field instead of a file name.
func (a *alive) addFindings(c *converter) {
	slices.SortStableFunc(c.problems.all, func(x, y finding) int { return cmp.Compare(x.line, y.line) })
	for _, problem := range c.problems.all {
		a.AddAt(problem.line, problem.file, "%s", problem.text)
	}
	for _, text := range c.notes.texts {
		a.note("%s", text)
	}
}
