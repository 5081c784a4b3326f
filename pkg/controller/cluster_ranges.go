package controller

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// clusterRangesInterval is the time between reads of the cluster's networks, which seldom change.
const clusterRangesInterval = time.Minute

// clusterRanges finds the service CIDRs (the networks for ClusterIPs), and the addresses of the API server.
type clusterRanges struct {
	mu sync.Mutex
	// spans has the smallest network around the ClusterIPs of all Services, for IPv4 and IPv6. The
	// API server has one range of each family unless it has ServiceCIDR objects, so a span is never
	// larger than the range.
	spans [2]netip.Prefix
	// fromAPI has the ranges of ServiceCIDR objects, and the addresses of the API server.
	fromAPI []ipam.ClusterRange
	// hasServiceCIDRs says that the API server has ServiceCIDR objects (Kubernetes 1.33).
	hasServiceCIDRs bool
}

const (
	useServices = "ClusterIPs of Services"
	// apiServerSlice is the EndpointSlice in which API servers publish their addresses.
	apiServerSlice = "kubernetes"
)

// observeService widens the spans to the ClusterIPs of a Service, and reports whether a span grew.
func (r *clusterRanges) observeService(svc *corev1.Service) (grew bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, text := range svc.Spec.ClusterIPs {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			continue // "None"
		}
		span := &r.spans[0]
		if addr.Is6() {
			span = &r.spans[1]
		}
		if span.Contains(addr) {
			continue
		}
		bits := addr.BitLen()
		if span.IsValid() {
			bits = span.Bits()
			for !netip.PrefixFrom(addr, bits).Masked().Contains(span.Addr()) {
				bits--
			}
		}
		*span = netip.PrefixFrom(addr, bits).Masked()
		grew = true
	}
	return grew
}

// list returns the ranges. The spans count only if the cluster has no ServiceCIDR objects.
func (r *clusterRanges) list() []ipam.ClusterRange {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []ipam.ClusterRange
	for _, span := range r.spans {
		if span.IsValid() && !r.hasServiceCIDRs {
			all = append(all, ipam.ClusterRange{Network: span, Use: useServices})
		}
	}
	return append(all, r.fromAPI...)
}

// readClusterRanges reads the ServiceCIDR objects and the addresses of the API server.
func (c *Controller) readClusterRanges(ctx context.Context) error {
	var found []ipam.ClusterRange
	add := func(network netip.Prefix, err error, use string) {
		if err == nil {
			found = append(found, ipam.ClusterRange{Network: network.Masked(), Use: use})
		}
	}
	list, err := c.config.Core.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
	if err != nil && !apierrors.IsNotFound(err) { // before Kubernetes 1.33
		return fmt.Errorf("read ServiceCIDRs: %w", err)
	}
	hasServiceCIDRs := err == nil && len(list.Items) > 0
	if hasServiceCIDRs {
		for i := range list.Items {
			for _, cidr := range list.Items[i].Spec.CIDRs {
				network, err := netip.ParsePrefix(cidr)
				add(network, err, useServices)
			}
		}
	}
	slice, err := c.config.Core.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx,
		apiServerSlice, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("read EndpointSlice %s/%s: %w", metav1.NamespaceDefault, apiServerSlice, err)
	}
	for i := range slice.Endpoints {
		for _, text := range slice.Endpoints[i].Addresses {
			addr, err := netip.ParseAddr(text)
			add(netip.PrefixFrom(addr, addr.BitLen()), err, "the API server")
		}
	}
	c.ranges.mu.Lock()
	defer c.ranges.mu.Unlock()
	c.ranges.fromAPI = found
	c.ranges.hasServiceCIDRs = hasServiceCIDRs
	return nil
}

// syncClusterRanges updates the allocator after the networks of the cluster changed.
func (c *Controller) syncClusterRanges(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	c.nodes.waitForBGPPeers(ctx)
	if err := c.readClusterRanges(ctx); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot find out which addresses the cluster itself uses, "+
			"will retry: does ClusterRole fairlead-controller belong to this release?")
	}
	c.poolQueue.Add(poolItem{nodes: true})
}
