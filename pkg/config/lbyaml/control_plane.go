package lbyaml

import (
	"fmt"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// controlPlanePort is the port of the API servers that kubeadm sets up.
const controlPlanePort = 6443

// parseControlPlane returns the VIPs for the "controlPlane" list, which balance traffic to the API servers on the
// hosts. Each entry is an address with an optional port. Entries with the same address become ports of one VIP.
func (p *Problems) parseControlPlane(entries []string) (vips []fileVIP) {
	index := map[netip.Addr]int{}
	for i, entry := range entries {
		path := indexPath("controlPlane", i)
		port := int32(controlPlanePort)
		if withPort, err := netip.ParseAddrPort(entry); err == nil && withPort.Port() > 0 {
			entry = withPort.Addr().String()
			port = int32(withPort.Port())
		}

		if host, isPort := strings.CutSuffix(entry, fmt.Sprintf(":%d", controlPlanePort)); isPort {
			if _, err := netip.ParseAddr(host); err == nil { // an IPv6 address without brackets, such as 2001:db8::10:6443
				p.Add(path, "%s is ambiguous. Use [%s]:%d if the last part is the port, or [%s]:%[3]d if it belongs to the address",
					entry, host, controlPlanePort, entry)
			}
		}

		addr := p.parseAddress(path, entry)
		n, known := index[addr]
		if !known {
			n = len(vips)
			index[addr] = n
			vips = append(vips,
				fileVIP{Name: controlPlaneName, path: path, addressPath: path, addr: addr})
		}
		vips[n].Frontends = append(vips[n].Frontends, apiServerFrontend(port))
		vips[n].entries = append(vips[n].entries, path)
	}
	return vips
}

// apiServerFrontend returns a frontend for the API servers on the hosts. Its health check also accepts 401, from an API
// server that disables anonymous requests, and 403, from one whose RBAC roles do not exist yet.
func apiServerFrontend(port int32) v1alpha1.Frontend {
	removeAfter := int32(5)
	return v1alpha1.Frontend{
		Port: port, Protocol: corev1.ProtocolTCP,
		Backends: &v1alpha1.Backends{Kind: v1alpha1.BackendNodes, Port: controlPlanePort},
		HealthCheck: &v1alpha1.HealthCheck{
			Type: v1alpha1.CheckHTTPS, Path: "/readyz",
			ExpectedCodes:   []v1alpha1.StatusCodes{"200", "401", "403"},
			IntervalSeconds: 1, TimeoutSeconds: 2, Rise: 1, Fall: 2,
			RemoveAfterSeconds: &removeAfter,
		},
	}
}

// controlPlaneName is the name of the VIPs in the field "controlPlane".
const controlPlaneName = "control-plane"

// IsControlPlane reports whether a VIP has the name of those in the field "controlPlane", which cannot list their hosts.
func IsControlPlane(vip *v1alpha1.VIP) bool {
	return len(vip.Spec.Frontends) > 0 && vip.Spec.Frontends[0].Service.Name == controlPlaneName
}
