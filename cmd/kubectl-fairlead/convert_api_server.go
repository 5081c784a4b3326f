package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/config/convert"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/version"
)

const apiServerCheckTimeout = 10 * time.Second

var apiServerWarning = version.LinkDocs("Warning: your kubeconfig reaches the API server at %s, which is %s. When you stop the old load balancer, " +
	"kubectl loses the cluster and cannot apply the result. First set the server in your kubeconfig to the address of a control " +
	"plane node. If kubelets use %[1]s too, first move it to fairlead-lb (docs/tasks/control-plane.md)\n")

// warnOfAPIServerAddress prints a warning if the kubeconfig reaches the API server through the old load balancer.
func warnOfAPIServerAddress(cmd *cobra.Command, conn *connection, cluster *explain.Cluster, result convert.Result) error {
	if conn.serverHost == "" {
		return nil
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), apiServerCheckTimeout)
	defer cancel()
	addresses, err := net.DefaultResolver.LookupNetIP(ctx, "ip", conn.serverHost)
	if err != nil {
		return err
	}
	// Some load balancers, such as that of K3s, give Services the addresses of nodes, which need no announcement.
	addresses = slices.DeleteFunc(addresses, func(addr netip.Addr) bool { return cluster.IsNodeAddress(addr.Unmap()) })
	if len(addresses) == 0 {
		return nil
	}

	services, err := conn.clients.Core.CoreV1().Services(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("read Services: %w", err)
	}
	for _, addr := range addresses {
		if use := describeAddressUse(addr.Unmap(), services.Items, result.Map); use != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), apiServerWarning, addr.Unmap(), use)
		}
	}
	return nil
}

// describeAddressUse says why the old load balancer announces an address, or returns "". mappings may be nil.
func describeAddressUse(addr netip.Addr, services []corev1.Service, mappings *corev1.ConfigMap) string {
	matches := func(text string) bool {
		parsed, err := netip.ParseAddr(text)
		return err == nil && parsed == addr
	}

	for _, service := range services {
		inStatus := slices.ContainsFunc(service.Status.LoadBalancer.Ingress, func(ingress corev1.LoadBalancerIngress) bool { return matches(ingress.IP) })
		if inStatus || slices.ContainsFunc(service.Spec.ExternalIPs, matches) {
			return fmt.Sprintf("an address of Service %s/%s", service.Namespace, service.Name)
		}
	}

	if mappings != nil {
		for key := range mappings.Data {
			if matches(strings.ReplaceAll(key, "-", ":")) { // a key cannot contain the colons of IPv6
				return "an address in the ConfigMap of kube-keepalived-vip"
			}
		}
	}
	return ""
}
