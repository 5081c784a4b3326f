package keepalived

import (
	"bytes"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
	"github.com/fairlead/fairlead/pkg/version"
)

// aliveInstance is one VIP in alive.yaml. Fields of type any are accepted, but their values are ignored.
type aliveInstance struct {
	VIP struct {
		VIP           string   `json:"vip"`
		Interface     string   `json:"interface,omitempty"`
		Name          string   `json:"name,omitempty"`
		Peer          []string `json:"peer,omitempty"`
		ID            any      `json:"id,omitempty"`
		CheckInterval any      `json:"check_interval,omitempty"`
		CheckTimeout  any      `json:"check_timeout,omitempty"`
		KubeLock      any      `json:"kube_lock,omitempty"`
	} `json:"vip"`
	KubeLock any `json:"kube_lock,omitempty"`
	IPVS     *struct {
		IPs   []string    `json:"ips,omitempty"`
		Ports []alivePort `json:"ports,omitempty"`
	} `json:"ipvs,omitempty"`
}

type alivePort struct {
	Port                int32       `json:"port"`
	VirtualServerConfig lbyaml.Text `json:"virtual_server_config,omitempty"`
	RawCheck            lbyaml.Text `json:"raw_check,omitempty"`
}

// aliveFile is the part of lb.yaml that alive.yaml can express.
type aliveFile struct {
	Hosts []string   `yaml:"hosts,flow"`
	VIPs  []aliveVIP `yaml:"vips"`
}

type aliveVIP struct {
	Address    string          `yaml:"address"`
	Name       string          `yaml:"name,omitempty"`
	Hosts      []string        `yaml:"hosts,flow,omitempty"`
	Interfaces []string        `yaml:"interfaces,flow,omitempty"`
	Frontends  []aliveFrontend `yaml:"frontends,omitempty"`
}

const lbHeader = `# Converted from %s. Every host needs the same file.
`

const lbSchedulers = `# To keep connections open when a VIP moves, use "scheduler: mh" (the default).
`

// IsAlive reports whether a file is an alive.yaml, which it recognizes by the top-level field "instances" or a
// misspelling of it.
func IsAlive(data []byte) bool {
	return slices.ContainsFunc(lbyaml.FieldsOf(data), func(name string) bool {
		return viprequest.Similar(name, "instances")
	})
}

// instancesField finds the "instances" key as text, to recognize an alive.yaml that is not valid YAML.
var instancesField = regexp.MustCompile(`(?m)^[\s{"'\x{FEFF}]*instances\b`)

// Alive converts alive.yaml to the text of lb.yaml (see lbyaml.ParseHostFile). alive.yaml describes each port of a VIP
// with a fragment of keepalived.conf(5). name is the file name to show in notes and errors. The notes list settings
// that have no effect. The error joins the errors of all fields, each with its location and the fix.
func Alive(name string, data []byte) (lb []byte, notes []string, err error) {
	if !IsAlive(data) && !instancesField.Match(data) {
		return nil, nil, fmt.Errorf("%s: %s", name, describeNotAlive(data))
	}

	a := &alive{Problems: lbyaml.Problems{File: name}}
	var content struct {
		Instances []aliveInstance `json:"instances,omitempty"`
	}
	a.Read(data, &content)
	if len(content.Instances) == 0 && a.Err() == nil {
		a.Add("instances", "the list is empty. Add at least one VIP")
	}

	for i, instance := range content.Instances {
		a.convertInstance(fmt.Sprintf("instances[%d]", i), instance)
	}
	if err := a.Err(); err != nil {
		return nil, nil, err
	}

	a.orderHosts(content.Instances)
	var out bytes.Buffer
	fmt.Fprintf(&out, lbHeader, strings.Map(yamlfile.Printable, name))
	if a.losesConnections {
		out.WriteString(lbSchedulers)
	}
	encoder := goyaml.NewEncoder(&out)
	encoder.SetIndent(2)
	encoder.CompactSeqIndent()
	if err := encoder.Encode(a.file); err != nil {
		return nil, nil, fmt.Errorf("%s: write lb.yaml: %w", name, err)
	}

	a.CheckConverted(out.Bytes(), alivePathOf)
	if err := a.Err(); err != nil {
		return nil, nil, err
	}
	return out.Bytes(), slices.Concat(a.Notes, a.notes), nil
}

// haproxyBind matches a "bind" line of haproxy.cfg that listens on all addresses, and captures the port.
var haproxyBind = regexp.MustCompile(`(?m)^\s*bind\s+(?:\*|0\.0\.0\.0|::|\[::\])?:(\d+)`)

// describeNotAlive returns the error message for a file that is not an alive.yaml, with extra advice for a haproxy.cfg.
func describeNotAlive(data []byte) string {
	text := "the file is not an alive.yaml, because it has no \"instances\" field. fairlead-lb convert reads only alive.yaml and " +
		version.LinkDocs("keepalived.conf. For other formats, such as haproxy.cfg, write lb.yaml by hand (see docs/tasks/standalone.md)")
	if bind := haproxyBind.FindSubmatch(data); bind != nil {
		text += fmt.Sprintf(". fairlead-lb only accepts connections on VIPs. Add \"VIP:%s\" to the field \"controlPlane\", "+
			"and change clients that use localhost:%[1]s or port %[1]s of a node to VIP:%[1]s", bind[1])
	}
	return text
}

// alivePaths maps the paths of lb.yaml back to the fields of alive.yaml that they came from.
var alivePaths = []struct {
	lb    *regexp.Regexp
	alive string
}{
	{regexp.MustCompile(`^vips(\[\d+\])`), "instances$1"},
	{regexp.MustCompile(`^(instances\[\d+\])\.address$`), "$1.vip.vip"},
	{regexp.MustCompile(`^(instances\[\d+\])\.name$`), "$1.vip.name"},
	{regexp.MustCompile(`^(instances\[\d+\])\.interfaces.*`), "$1.vip.interface"},
	{regexp.MustCompile(`^(instances\[\d+\])\.hosts`), "$1.vip.peer"},
	{regexp.MustCompile(`^(instances\[\d+\])\.frontends`), "$1.ipvs.ports"},
	{regexp.MustCompile(`\.ports\[\d+\]\.backends\.addresses`), ".ips"},
	{regexp.MustCompile(`(\.ports\[\d+\])\.healthCheck\.(lastResort|quorum).*`),
		"$1.virtual_server_config"},
	{regexp.MustCompile(`(\.ports\[\d+\])\.healthCheck.*`), "$1.raw_check"},
	{regexp.MustCompile(`(\.ports\[\d+\])\.(scheduler|protocol|forwarding|affinitySeconds).*`),
		"$1.virtual_server_config"},
	{regexp.MustCompile(`^hosts.*`), "instances"},
}

// alivePathOf returns the field of alive.yaml that became a field of lb.yaml.
func alivePathOf(path string) string {
	for _, p := range alivePaths {
		path = p.lb.ReplaceAllString(path, p.alive)
	}
	return path
}

// alive holds the state of one conversion from alive.yaml to lb.yaml.
type alive struct {
	lbyaml.Problems
	file  aliveFile
	hosts [][]netip.Addr
	notes []string
	// backends counts the backends of all ports.
	backends int
	// losesConnections is true if some port's scheduler may choose different backends on different hosts, so that
	// connections break in a failover. In that case the generated lb.yaml gets a comment that recommends the mh (Maglev
	// hashing) scheduler.
	losesConnections bool
}

// maxNotes limits the number of notes for a file, because they are logged again at each reload.
const maxNotes = 100

// note adds a note about the whole file, unless the same note has already been added.
func (a *alive) note(format string, args ...any) {
	note := strings.Map(yamlfile.Printable, a.File+": "+fmt.Sprintf(format, args...))
	if len(a.notes) < maxNotes && !slices.Contains(a.notes, note) {
		a.notes = append(a.notes, note)
	}
}

// maxPeers limits the number of hosts, because addHost compares each address with all hosts and so takes quadratic
// time.
const maxPeers = 2000

// unusableName matches the characters that the name of a VIP in lb.yaml must not contain.
var unusableName = regexp.MustCompile(`[\s,/]+`)

func (a *alive) convertInstance(path string, in aliveInstance) {
	a.noteUnused(in)
	vip := aliveVIP{Address: in.VIP.VIP, Name: unusableName.ReplaceAllString(in.VIP.Name, "-")}
	if in.VIP.Interface != "" {
		vip.Interfaces = []string{in.VIP.Interface}
	}

	a.parseAddress(path+".vip.vip", in.VIP.VIP)
	if len(in.VIP.Peer) == 0 {
		a.Add(path+".vip.peer", "the list is empty. Add the address of each host that can hold the VIP")
	}
	for i, text := range in.VIP.Peer {
		if addr := a.parseAddress(fmt.Sprintf("%s.vip.peer[%d]", path, i), text); addr.IsValid() {
			a.addHost(addr)
		}
		if len(a.hosts) > maxPeers {
			a.Add(path+".vip.peer", "the file has more than %d hosts. Split it into several files", maxPeers)
			break
		}
	}

	if in.IPVS != nil {
		if len(in.IPVS.IPs) == 0 || len(in.IPVS.Ports) == 0 {
			a.Add(path+".ipvs", "both ipvs.ips and ipvs.ports are required. Add them, or remove the \"ipvs\" section if the servers run on the "+
				"host that holds the VIP")
		}
		for i, text := range in.IPVS.IPs {
			a.parseAddress(fmt.Sprintf("%s.ipvs.ips[%d]", path, i), text)
		}

		// Limit the size of the output, in which every port repeats the list of backends.
		a.backends += len(in.IPVS.IPs) * len(in.IPVS.Ports)
		if a.backends > lbyaml.FileLimit.Values {
			a.Add(path+".ipvs", "the file has more than %d servers across all ports. Remove some servers or ports",
				lbyaml.FileLimit.Values)
		}
		for i, port := range in.IPVS.Ports {
			vip.Frontends = append(vip.Frontends,
				a.convertPort(fmt.Sprintf("%s.ipvs.ports[%d]", path, i), in.IPVS.IPs, port))
		}
	}

	a.file.VIPs = append(a.file.VIPs, vip)
}

func (a *alive) noteUnused(in aliveInstance) {
	if in.VIP.ID != nil {
		a.note("vip.id is ignored, because a VIP is identified by its address")
	}
	if in.VIP.CheckInterval != nil || in.VIP.CheckTimeout != nil {
		a.note("vip.check_interval and vip.check_timeout are ignored, because hosts exchange heartbeats ten times per second")
	}
	if in.KubeLock != nil || in.VIP.KubeLock != nil {
		a.note("kube_lock is ignored, because the hosts elect the holder of a VIP without an API server. " +
			"Delete its kubeconfig files from the hosts")
	}
}

func (a *alive) parseAddress(path, text string) netip.Addr {
	addr, err := netip.ParseAddr(text)
	if err != nil {
		a.Add(path, "%q is not an IP address. Use an address such as 192.0.2.10 or 2001:db8::10",
			yamlfile.Shorten(text))
	}
	return addr
}

// addHost adds the address of a host unless the address is known. alive.yaml does not tell which
// IPv4 and IPv6 addresses belong together. Two addresses belong to one host if the IPv6 address
// ends with the digits of the IPv4 address (192.0.2.75 and 2001:db8::192:0:2:75).
func (a *alive) addHost(addr netip.Addr) {
	for i, host := range a.hosts {
		if slices.Contains(host, addr) {
			return
		}
		if len(host) == 1 && (hasDigitsOf(addr, host[0]) || hasDigitsOf(host[0], addr)) {
			a.hosts[i] = append(host, addr)
			return
		}
	}
	a.hosts = append(a.hosts, []netip.Addr{addr})
}

func hasDigitsOf(ipv6, ipv4 netip.Addr) bool {
	if !ipv6.Is6() || !ipv4.Is4() {
		return false
	}
	bytes := ipv6.As16()
	for i, digit := range ipv4.As4() {
		group := int(bytes[8+2*i])<<8 | int(bytes[9+2*i])
		if fmt.Sprintf("%x", group) != fmt.Sprint(digit) {
			return false
		}
	}
	return true
}

// orderHosts fills in the top-level hosts list. It also sets the hosts of each VIP whose peers are not in lb.yaml's
// default order, in which the first VIP prefers the first host, the second VIP the second host, and so on.
func (a *alive) orderHosts(instances []aliveInstance) {
	for _, host := range a.hosts {
		var addresses []string
		for _, addr := range host {
			addresses = append(addresses, addr.String())
		}
		a.file.Hosts = append(a.file.Hosts, strings.Join(addresses, ","))
	}
	for i := range a.file.VIPs {
		first := i % len(a.hosts)
		inOrder := slices.EqualFunc(slices.Concat(a.hosts[first:], a.hosts[:first]),
			instances[i].VIP.Peer, func(host []netip.Addr, peer string) bool {
				return slices.Contains(host, netip.MustParseAddr(peer))
			})
		if !inOrder {
			a.file.VIPs[i].Hosts = instances[i].VIP.Peer
		}
	}
}
