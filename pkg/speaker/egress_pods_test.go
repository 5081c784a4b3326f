package speaker

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath"
)

// onePodLink is a node whose only pod is behind an interface.
type onePodLink struct {
	datapath.Addresses
	index int
}

func (l onePodLink) PodLink(netip.Addr, int) int { return l.index }

func TestEgressEndsWithTheInterfaceOfThePod(t *testing.T) {
	var pods podIPReuseDetector
	pods.update(datapath.Kernel{}, nil)
	for _, step := range []struct {
		what         string
		link         int
		ready, stale bool
	}{
		{"a pod starts", 0, false, false},
		{"it becomes ready", 7, true, false},
		{"it fails its probe", 7, false, false},
		{"it recovers", 7, true, false},
		{"its sandbox goes before the kubelet tells", 0, true, true},
		{"another pod has the address", 8, false, true},
		{"the pod is ready with that address again", 9, true, false},
	} {
		kernel := datapath.Kernel{Addresses: onePodLink{index: step.link}}
		pods.update(kernel, map[netip.Addr]bool{netip.MustParseAddr("10.244.1.7"): step.ready})
		if stale := len(pods.possiblyReassignedIPs) > 0; stale != step.stale {
			t.Errorf("%s: the address is stale: %v", step.what, stale)
		}
	}
}
