package kube

import (
	"slices"
	"sync"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/utils/ptr"
)

// podTerminations records when a pod on one node last started terminating. A pod may be gone a moment later, so the
// current EndpointSlices would not tell.
type podTerminations struct {
	node string

	mu   sync.Mutex
	last time.Time
}

// WatchPodTerminations returns a function that tells when an EndpointSlice last showed a newly terminating pod on a
// node. Call it before Start.
func (c *Cluster) WatchPodTerminations(node string) (last func() time.Time) {
	t := &c.terminations
	t.node = node
	return func() time.Time {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.last
	}
}

// observe handles a change of an EndpointSlice. Either version may be nil.
func (t *podTerminations) observe(old, now *discoveryv1.EndpointSlice) {
	isNew := func(ip string) bool { return !slices.Contains(t.terminatingIPs(old), ip) }
	if slices.ContainsFunc(t.terminatingIPs(now), isNew) {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.last = time.Now()
	}
}

func (t *podTerminations) terminatingIPs(slice *discoveryv1.EndpointSlice) (ips []string) {
	if slice == nil {
		return nil
	}
	for _, e := range slice.Endpoints {
		if ptr.Deref(e.Conditions.Terminating, false) && e.NodeName != nil && *e.NodeName == t.node {
			ips = append(ips, e.Addresses...)
		}
	}
	return ips
}
