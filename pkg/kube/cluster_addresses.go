package kube

import (
	"context"
	"fmt"
	"net/netip"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/fairlead/fairlead/pkg/model"
)

// apiServerSlice is the EndpointSlice in which API servers publish their addresses.
const apiServerSlice = "kubernetes"

// ReadClusterAddresses reads the addresses of the API servers, and the ServiceCIDR objects. On an error, it also
// returns what it has read so far.
func ReadClusterAddresses(ctx context.Context, core kubernetes.Interface) (found model.ClusterAddresses, err error) {
	slice, err := core.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, apiServerSlice, metav1.GetOptions{})
	if err != nil && !apierrors.IsNotFound(err) {
		return found, fmt.Errorf("read EndpointSlice %s/%s: %w", metav1.NamespaceDefault, apiServerSlice, err)
	}
	for i := 0; err == nil && i < len(slice.Endpoints); i++ {
		for _, text := range slice.Endpoints[i].Addresses {
			if addr, err := netip.ParseAddr(text); err == nil {
				found.APIServers = append(found.APIServers, addr)
			}
		}
	}

	list, err := core.NetworkingV1().ServiceCIDRs().List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) { // Kubernetes before 1.33 does not serve this API
		return found, nil
	}
	if err != nil {
		return found, fmt.Errorf("read ServiceCIDRs: %w", err)
	}
	for i := range list.Items {
		for _, cidr := range list.Items[i].Spec.CIDRs {
			if network, err := netip.ParsePrefix(cidr); err == nil {
				found.ServiceCIDRs = append(found.ServiceCIDRs, network.Masked())
			}
		}
	}
	return found, nil
}
