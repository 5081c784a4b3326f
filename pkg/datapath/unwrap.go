package datapath

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// arrivals is the last result of unwrap.
type arrivals struct {
	vips, ends []netip.Addr
	sctp       bool // a pod that sees its clients has an SCTP port
	closures   model.TunnelFailures
	err        error
}

// guardTunnels adds to the wanted state whose the tunnel devices are.
func (s *step) guardTunnels() {
	if len(s.want.TunnelEndpoints) == 0 {
		s.guarded, s.others = nil, false
	} else if s.guarded == nil || s.trust[LayerAddresses] != trusted {
		s.guarded, s.others = s.kernel.Addresses.OwnTunnels(), s.kernel.Addresses.OtherTunnels()
	}
	s.want.OwnTunnelDevices, s.want.OtherTunnels = s.guarded, s.others
}

// syncTunnelDecap lets this node take packets that other nodes send through tunnels to its pods. A failure
// concerns no VIP: the other nodes then masquerade connections to these pods.
func (s *step) syncTunnelDecap() {
	var want arrivals
	for _, carrier := range s.want.PodTunnels {
		if carrier.Pod.IsUnspecified() {
			want.ends = append(want.ends, carrier.Endpoint)
		}
	}
	for _, vip := range s.want.VIPs {
		for i := range vip.VirtualServices {
			f := &vip.VirtualServices[i].Frontend
			if f.Mark == 0 {
				continue
			}
			want.sctp = want.sctp || f.Proto == model.SCTP
			if len(want.ends) > 0 {
				want.vips = append(want.vips, f.Addr)
			}
		}
	}
	want.vips = slices.Compact(want.vips)
	last := &s.arrivals
	if s.trust[LayerAddresses] != trusted || last.err != nil || want.sctp != last.sctp ||
		!slices.Equal(want.vips, last.vips) || !slices.Equal(want.ends, last.ends) {
		s.takeArrivals(&want)
		if len(s.want.TunnelEndpoints) == 0 && s.settled && !s.sendsTunnels() {
			made, err := s.kernel.Addresses.ReleaseTunnels()
			s.outcome.Writes += made
			if err != nil {
				s.vipErrs = append(s.vipErrs, err)
			}
		}
		*last = want
	}
	s.outcome.TunnelEndpoints = last.ends
	if len(last.ends) == 0 {
		s.outcome.Unwrapping = last.err
	} else {
		s.outcome.TunnelFailures = last.closures
	}
}

// takeArrivals programs the kernel, and removes the ends of each address family that fails.
func (s *step) takeArrivals(a *arrivals) {
	made, err := s.kernel.Addresses.ConfigureDecap(a.vips, a.ends)
	s.outcome.Writes += made
	var working []netip.Addr
	for _, end := range a.ends {
		if failure := model.FailureOf(err, end); failure != nil {
			a.closures = append(a.closures, model.TunnelFailure{IPv6: end.Is6(), Why: failure.Error()})
		} else {
			working = append(working, end)
		}
	}
	changed, errSysctls := s.kernel.Sysctls.ConfigureDecap(len(working) > 0, a.sctp)
	s.outcome.Writes += len(changed)
	a.ends, a.err = working, errors.Join(err, errSysctls)
	if errSysctls != nil {
		a.ends = nil
	}
}

// sendsTunnels reports whether a backend gets its packets in a tunnel. This node may then have been such a
// backend a moment ago, and the last holder may still send packets here.
func (s *step) sendsTunnels() bool {
	for _, vip := range s.want.VIPs {
		for _, server := range vip.VirtualServices {
			if slices.ContainsFunc(server.Backends, func(b model.Backend) bool { return b.Forwarding == model.Tunnel }) {
				return true
			}
		}
	}
	return false
}
