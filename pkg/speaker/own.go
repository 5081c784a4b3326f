package speaker

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// ownAddresses refuses VIPs whose address belongs to a node or to a router of the nodes. The controller
// gives no Service such an address. But the VIP may come from an older controller or from a person, or
// the owner may have got the address later.
type ownAddresses struct {
	config Config
	nodes  plan.OwnAddresses

	vips         []*v1alpha1.VIP // the last argument of admit
	admitted     []*v1alpha1.VIP // the last result of admit
	refused      []refusal
	recheckAfter time.Duration // when to call admit again even if nothing changed; 0: never
}

// refusal is a VIP that no node may program, with the reason.
type refusal struct {
	vip             *v1alpha1.VIP
	reason, message string
}

// vips lists the VIPs that this node may program.
func (s *Speaker) vips(machines []plan.Machine) []*v1alpha1.VIP {
	return s.occupants.without(s.unowned(machines))
}

// unowned lists the VIPs whose address belongs to no node and no router.
func (s *Speaker) unowned(machines []plan.Machine) []*v1alpha1.VIP {
	return s.ownAddresses.admit(s.cluster.VIPs(), machines, s.routing.listPeers(), time.Now())
}

// refusals lists the VIPs that vips left out for a reason to report.
func (s *Speaker) refusals() []refusal {
	return slices.Concat(s.ownAddresses.refused, s.occupants.refused)
}

// admit removes the refused VIPs from a list. If nothing changed, admit returns the same slice as
// before.
func (o *ownAddresses) admit(
	vips []*v1alpha1.VIP, machines []plan.Machine, peers []*v1alpha1.BGPPeer, now time.Time,
) []*v1alpha1.VIP {
	changed, recheckAfter := o.nodes.See(machines, peers, now)
	o.recheckAfter = recheckAfter
	if !changed && o.admitted != nil && model.Same(o.vips, vips) {
		return o.admitted
	}
	o.vips, o.admitted, o.refused = vips, make([]*v1alpha1.VIP, 0, len(vips)), nil
	for _, vip := range vips {
		if owner := o.ownerOf(vip); owner != "" {
			o.refused = append(o.refused, refusal{vip, v1alpha1.VIPReasonNodeAddress, fmt.Sprintf(
				"no node announces %s, which is %s: use another address for the VIP", vip.Spec.Address, owner)})
		} else {
			o.admitted = append(o.admitted, vip)
		}
	}
	return o.admitted
}

// ownerOf describes the owner that keeps all nodes from a VIP, or returns "".
func (o *ownAddresses) ownerOf(vip *v1alpha1.VIP) string {
	addr, err := netip.ParseAddr(vip.Spec.Address)
	if err != nil {
		return ""
	}
	owner, owned := o.nodes.Owner(addr)
	switch {
	case o.hidesAPIServer(vip, addr):
		return "the address of the API server"
	case !owned, owner.Admits(vip), owner.IsNode() && o.config.TakesNodeAddresses:
		return ""
	case owner.Network.IsValid() && !o.config.TakesNodeAddresses:
		return "" // the controller avoids it, and a wrong netmask on one node must not end a VIP
	}
	return owner.Describe(addr)
}

// hidesAPIServer reports whether a VIP by BGP has the address of the API server without serving its port.
// No probe finds an API server in another network, and no speaker would learn that the VIP was deleted.
func (o *ownAddresses) hidesAPIServer(vip *v1alpha1.VIP, addr netip.Addr) bool {
	if o.config.BGP == nil || o.config.BGP.APIServer.Addr() != addr || !vip.Spec.ByBGP() {
		return false
	}
	return !plan.IsExposed(vip) && !slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool {
		return f.Port == int32(o.config.BGP.APIServer.Port())
	})
}

// refuse reports the refused VIPs if this speaker reports for all nodes. The caller holds mu.
func (r *reporter) refuse(refused []refusal, reports bool) {
	if len(refused) == 0 && len(r.refused) == 0 {
		return
	}
	before := r.refused
	r.refused = make(map[string]string, len(refused))
	for _, refusal := range refused {
		vip := refusal.vip
		delete(r.views, vip.Name) // so that a VIP that is admitted again is reported again
		delete(r.reports, vip.Name)
		if !reports {
			continue
		}
		report := kube.VIPReport{
			Services: services(vip),
			Reason:   refusal.reason,
			Message:  refusal.message,
		}
		if refusal.reason == v1alpha1.VIPReasonConflict {
			report.Conflict = refusal.message
		}
		r.reports[vip.Name], r.refused[vip.Name] = report, refusal.message
		if before[vip.Name] != refusal.message {
			r.config.Recorder.Event(vip, corev1.EventTypeWarning, report.Reason, report.Message)
			r.pending[vip.Name] = true
		} else if !statusMatches(vip, report) {
			r.pending[vip.Name] = true
		}
	}
	for name := range before {
		if r.refused[name] == "" && r.views[name] == (vipView{}) {
			delete(r.reports, name) // the VIP is gone
		}
	}
}
