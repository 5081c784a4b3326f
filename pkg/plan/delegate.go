package plan

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// delegate plans a frontend whose connections the service proxy takes. The node opens the port to the
// source ranges, and counts the endpoints.
func (s *Snapshot) delegate(key model.Frontend, frontend *v1alpha1.Frontend) (frontendPlan, error) {
	ranges, barred, err := s.sourceRanges(key, frontend.SourceRanges)
	if err != nil {
		return frontendPlan{}, err
	}
	if name := s.distrusted[serviceOf(frontend)]; name != "" {
		return frontendPlan{}, &distrustError{name}
	}
	members, err := s.members(key.Addr, frontend)
	if err != nil {
		return frontendPlan{}, err
	}
	out := frontendPlan{server: model.VirtualService{Frontend: key}, delegated: true, ranges: ranges, barred: barred}
	out.server.Backends, out.count = readyWeights(members, nil)
	if HasOnlyDummy(s.Slices(serviceOf(frontend))) {
		out.count = Count{Ready: 1, All: 1}
	}
	out.planDetour(s, frontend, members)
	if s.ProxyUsesIPVS && !s.Isolated && isLocal(frontend) {
		// To the rules of nftables, kube-proxy's IPVS looks like ours. They would masquerade.
		out.translations, out.showsClient = translations(key, out.server.Backends, model.FromClient), true
	}
	return out, nil
}

// planInternalTraffic leaves the connections of this node and its pods to the service proxy, if the frontend says
// so. The controller takes that back where kube-proxy runs in ipvs mode or the datapath is isolated.
func (f *frontendPlan) planInternalTraffic(s *Snapshot, frontend *v1alpha1.Frontend, members []member) {
	f.internalProxied = frontend.InternalTraffic == v1alpha1.InternalServiceProxy && !s.ProxyUsesIPVS && !s.Isolated
	if f.internalProxied {
		f.planDetour(s, frontend, members)
	}
}

// planDetour notes what the way past a host port needs.
func (f *frontendPlan) planDetour(s *Snapshot, frontend *v1alpha1.Frontend, members []member) {
	f.nodePort = uint16(frontend.NodePort)
	for _, m := range members {
		if m.node == s.Node || m.node == "" {
			f.endpoints = append(f.endpoints, m.addr.Addr())
		}
	}
}

// mayDetour reports whether the service proxy takes connections of the VIP on this node.
func (p *VIPPlan) mayDetour() bool { return p.State != nil && len(p.State.HostPortRedirects) > 0 }

// nodePortAddresses returns the addresses at which this node has its NodePorts, if a part may need them.
func (s *Snapshot) nodePortAddresses(parts []*VIPPlan) []netip.Addr {
	if s.Isolated || !slices.ContainsFunc(parts, (*VIPPlan).mayDetour) {
		return nil
	}
	return slices.DeleteFunc([]netip.Addr{s.ownEnd(true), s.ownEnd(false)}, func(a netip.Addr) bool { return !a.IsValid() })
}

// distrustError names an EndpointSlice that the service proxy would use in spite of untrustedTenants.
type distrustError struct{ slice string }

func (e *distrustError) Error() string {
	return fmt.Sprintf("the pool has untrustedTenants, and the service proxy would use EndpointSlice %s, which "+
		"Kubernetes has not made from spec.selector: delete it, or choose another forwarding", e.slice)
}

// distrusted returns an EndpointSlice that does not count, for each Service that has one.
func (in *inputs) distrusted() map[types.NamespacedName]string {
	if !in.vip.Spec.UntrustedTenants {
		return nil
	}
	out := map[types.NamespacedName]string{}
	for _, service := range in.services {
		counting := trusted(in.vip, service.slices)
		for _, slice := range service.slices {
			if !slices.Contains(counting, slice) {
				out[service.name] = slice.Name
			}
		}
	}
	return out
}

// addClosed tells the owner of a Service why its delegated port is closed. The controller reports other
// causes itself.
func (r *remarks) addClosed(frontend *v1alpha1.Frontend, cause error) {
	if _, is := errors.AsType[*distrustError](cause); is {
		r.add("%s stays closed", frontend, cause)
	}
}

// besideProxy is the effect of a sharingProblem on a port.
const besideProxy = "%s may refuse connections"

var errBesideProxy = errors.New("another Service of the address has forwarding ServiceProxy, and kube-proxy in ipvs " +
	"mode rejects the other ports of its addresses: give both Services the same forwarding, or two addresses")

// sharingProblem returns why kube-proxy disturbs a frontend that is not its own.
func (s *Snapshot) sharingProblem(vip *v1alpha1.VIP, frontend *v1alpha1.Frontend) error {
	if s.ProxyUsesIPVS && !frontend.IsDelegated() &&
		slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return f.IsDelegated() }) {
		return errBesideProxy
	}
	return nil
}
