package keepalived

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// maxHosts limits the number of hosts to 255, the number of distinct VRRP priorities.
const maxHosts = 255

// link is the interface and the unicast addresses with which a vrrp_instance reaches its peers. The addresses are in
// canonical form, and are empty if the instance uses multicast.
type link struct {
	from   *statement
	device string
	source string
	peers  []string
	is6    bool
}

func (f *config) readLink(instance *statement) *link {
	device := instance.take("interface")
	l := &link{from: instance, device: device.takeValue(0)}
	if device != nil && l.device == "" {
		f.reject(device, "the interface name is missing. Add it, as in \"interface eth0\"")
	}
	if s := instance.take("unicast_src_ip"); s != nil {
		l.source = f.readHostAddress(s, s.takeValue(0))
	}
	for _, entry := range instance.takeEntries("unicast_peer") {
		l.peers = append(l.peers, f.readPeers(entry)...)
	}
	l.is6 = strings.Contains(l.source+strings.Join(l.peers, ""), ":")
	return l
}

// readPeers parses a line of a unicast_peer block. keepalived expects one address per line, but users also write
// several.
func (f *config) readPeers(entry *statement) (peers []string) {
	line := strings.Join(entry.takeWords(), " ")
	for word := range strings.FieldsSeq(strings.ReplaceAll(line, ",", " ")) {
		if word == "min_ttl" || word == "max_ttl" {
			f.notes.add(entry, "min_ttl and max_ttl are omitted because fairlead-lb does not use VRRP")
			break
		}
		if peer := f.readHostAddress(entry, word); peer != "" {
			peers = append(peers, peer)
		}
	}
	return peers
}

// readHostAddress returns a host's address in canonical form, or "" if lb.yaml cannot use it as a host address.
func (f *config) readHostAddress(s *statement, text string) string {
	prefix, err := parsePrefix(text)
	if err != nil {
		f.problems.add(s, "%q is not an IP address. Use the IP address of the host", yamlfile.Shorten(text))
		return ""
	}
	if !prefix.Addr().IsGlobalUnicast() {
		f.notes.add(s, "this address is not converted, because hosts in lb.yaml cannot have a link-local or loopback address")
		return ""
	}
	return prefix.Addr().String()
}

// findHosts returns one address for each host, for the hosts list of lb.yaml. It also sets config.host for each file.
func (c *converter) findHosts(configs []*config, given []netip.Addr) (hosts []string, err error) {
	for _, addr := range given {
		hosts = appendNew(hosts, addr.String())
	}

	named := make([][]string, len(configs))
	for i, f := range configs {
		named[i] = f.chooseLink(hosts)
		for _, host := range named[i] {
			hosts = appendNew(hosts, host)
			if len(hosts) > maxHosts {
				return nil, fmt.Errorf("%s: there are more than %d hosts. Remove some peers", f.root.file, maxHosts)
			}
		}
	}
	if len(given) > 0 && len(hosts) > len(given) {
		return nil, fmt.Errorf("the files refer to host %s, which is not in --hosts. "+
			"Set --hosts to the unicast addresses of all hosts", hosts[len(given)])
	}

	fileOf := map[string]string{}
	for i, f := range configs {
		// Work out which host this file belongs to. A file lists the other hosts as its peers, so if exactly one host
		// is not listed, that host is the file's own.
		unnamed := slices.DeleteFunc(slices.Clone(hosts), func(host string) bool { return slices.Contains(named[i], host) })
		switch {
		case f.host != "":
		case len(unnamed) == 1 && len(named[i]) > 0:
			f.host = unnamed[0]
		case i < len(given):
			f.host = given[i].String()
		default:
			return nil, fmt.Errorf("%s does not contain the address of its own host. %s", f.root.file, addHosts)
		}

		if other := fileOf[f.host]; other != "" {
			return nil, fmt.Errorf("%s and %s both belong to host %s. Specify only one file for each host", other, f.root.file, f.host)
		}
		fileOf[f.host] = f.root.file
	}

	if len(hosts) < 2 && len(given) == 0 {
		return nil, fmt.Errorf("the files mention only one host. %s", addHosts)
	}
	return hosts, nil
}

const addHosts = "Set --hosts to the address of each host, in the same order as the files, for example --hosts 192.0.2.1,192.0.2.2"

// chooseLink returns the addresses that identify this file's host and its peers in lb.yaml. It takes them from the
// unicast addresses of a single network, because a vrrp_instance on another network lists the same hosts under other
// addresses. It prefers a network that contains one of the addresses in known, so that all files choose the same
// network.
func (f *config) chooseLink(known []string) (hosts []string) {
	links := slices.DeleteFunc(slices.Clone(f.links), func(l *link) bool { return l.source == "" && len(l.peers) == 0 })
	if len(links) == 0 {
		return nil
	}

	isKnown := func(host string) bool { return slices.Contains(known, host) }
	preferred := slices.IndexFunc(links, func(l *link) bool { return isKnown(l.source) || slices.ContainsFunc(l.peers, isKnown) })
	chosen := links[max(0, preferred)]
	f.host = chosen.source
	if f.host != "" {
		hosts = append(hosts, f.host)
	}

	for _, l := range links {
		if l.sharesNetwork(chosen) {
			hosts = append(hosts, l.peers...)
			continue
		}
		f.notes.add(l.from, "the unicast addresses of this vrrp_instance are not converted. lb.yaml has a single list of hosts, "+
			"which was taken from another vrrp_instance")
		l.peers = nil
	}
	return hosts
}

func (l *link) sharesNetwork(other *link) bool {
	if l.source != "" && other.source != "" {
		return l.source == other.source
	}
	return l.device == other.device && l.is6 == other.is6
}
