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

// rangesEvery is the time between reads of the cluster's networks, which seldom change.
const rangesEvery = time.Minute

// clusterRanges finds the networks for ClusterIPs, and the addresses of the API server.
type clusterRanges struct {
	mu sync.Mutex
	// spans has the smallest network around the ClusterIPs of all Services, for IPv4 and IPv6. The
	// API server has one range of each family unless it has ServiceCIDR objects, so a span is never
	// larger than the range.
	spans [2]netip.Prefix
	// read has the ranges of ServiceCIDR objects, and the addresses of the API server.
	read []ipam.ClusterRange
	// hasObjects says that the API server has ServiceCIDR objects (Kubernetes 1.33).
	hasObjects bool
}

const (
	useServices = "ClusterIPs of Services"
	// apiServerSlice is the EndpointSlice in which API servers publish their addresses.
	apiServerSlice = "kubernetes"
)

// see records the ClusterIPs of a Service, and reports whether a span grew.
func (r *clusterRanges) see(svc *corev1.Service) (grew bool) {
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
			for bits = span.Bits(); !netip.PrefixFrom(addr, bits).Masked().Contains(span.Addr()); {
				bits--
			}
		}
		*span, grew = netip.PrefixFrom(addr, bits).Masked(), true
	}
	return grew
}

// all lists the ranges.
func (r *clusterRanges) all() []ipam.ClusterRange {
	r.mu.Lock()
	defer r.mu.Unlock()
	var all []ipam.ClusterRange
	for _, span := range r.spans {
		if span.IsValid() && !r.hasObjects {
			all = append(all, ipam.ClusterRange{Network: span, Use: useServices})
		}
	}
	return append(all, r.read...)
}

// readRanges reads the ServiceCIDR objects and the addresses of the API server.
func (c *Controller) readRanges(ctx context.Context) error {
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
	hasObjects := err == nil && len(list.Items) > 0
	if hasObjects {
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
	c.ranges.read, c.ranges.hasObjects = found, hasObjects
	return nil
}

// followRanges updates the allocator after the networks of the cluster changed.
func (c *Controller) followRanges(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, itemTimeout)
	defer cancel()
	c.nodes.awaitPeers(ctx)
	if err := c.readRanges(ctx); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot find out which addresses the cluster itself uses, "+
			"will retry: does ClusterRole fairlead-controller belong to this release?")
	}
	c.poolQueue.Add(poolItem{nodes: true})
}
