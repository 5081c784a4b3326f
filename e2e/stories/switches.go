package stories

// arpLimit is the number of ARP packets in a second above which ARP inspection shuts a port by default.
const arpLimit = 15

// switchBehaviors are the values of Site.Switch. README.md describes them.
var switchBehaviors = []string{"leaves", "drops-probes", "caches", "proxy-arp", "tracks", "counts-arp"}

// SecondLeaf returns the nodes that are not on the first EVPN leaf.
func (s Site) SecondLeaf() []string {
	if s.Switch != "leaves" {
		return nil
	}
	return s.NodeNames()[(s.Nodes+1)/2:]
}

// toleratedARP returns the rate limit that docs/start/networks.md asks for. Each Service has one IPv4 address at most.
func (w *world) toleratedARP() int {
	if len(w.members) == 2 || len(w.members) > 6 || w.site.hasDataNetwork() {
		return 20 + 3*len(w.services) + 2*max(len(w.members)-6, 0)
	}
	return arpLimit
}
