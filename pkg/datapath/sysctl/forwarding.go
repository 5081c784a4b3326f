package sysctl

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// ForwardingChanges lists the IP families in which Fairlead has turned on forwarding, possibly in an earlier process.
// It leaves out those that the host's sysctl files turn on, too.
func (s *Sysctls) ForwardingChanges() (found []model.ForwardingChange, err error) {
	changes, err := s.readChangeLog()
	files := sync.OnceValue(s.readFiles)
	for _, want := range []setting{forwarding4, forwarding6} {
		entry, recorded := changes[want.path]
		if !recorded || files().makeRouter(want.path) {
			continue
		}
		_, errIPsec := s.read("core/xfrm_acq_expires")
		change := model.ForwardingChange{IPv6: want == forwarding6, Interfaces: slices.Sorted(maps.Keys(entry.Interfaces)), HasIPsec: errIPsec == nil}
		for _, name := range change.Interfaces {
			if entry.Interfaces[name] || (!change.IPv6 && files().turnOn("ipv4/conf/"+name+"/forwarding")) {
				change.Routing = append(change.Routing, name)
			}
		}
		found = append(found, change)
	}
	return found, err
}

func turnsOnForwarding(path string) bool { return path == forwarding4.path || path == forwarding6.path }

// interfacesBefore returns sysctlChange.Interfaces for a sysctl that is about to change.
func (s *Sysctls) interfacesBefore(path string) (map[string]bool, error) {
	if !turnsOnForwarding(path) {
		return nil, nil
	}
	// Each interface has a directory here, even one without an IPv4 address.
	entries, err := os.ReadDir(s.filePath("ipv4/conf"))
	if err != nil && !os.IsNotExist(err) {
		return nil, fmt.Errorf("list the interfaces before turning on forwarding: %w", err)
	}
	interfaces := map[string]bool{}
	for _, entry := range entries {
		if name := entry.Name(); name != "all" && name != "default" {
			// The error is ignored, because the interface may just have been deleted. IPv6 has no such switch for one interface.
			forwards, _ := s.read("ipv4/conf/" + name + "/forwarding")
			interfaces[name] = path == forwarding4.path && forwards == "1"
		}
	}
	return interfaces, nil
}
