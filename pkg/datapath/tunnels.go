package datapath

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// A tunnel device that is up decapsulates packets from any sender, so the rules of nftables/rules/tunnels.nft restrict
// the senders. The devices and the rules exist while the node has tunnel endpoints. The rules are written before the
// devices come up, and are removed after the devices go down.

// tunnelDeviceCache caches the tunnel devices of this node. ownDevices lists the devices that no other program
// uses. sharedDevices lists those that both a speaker and fairlead-lb use. hasOtherTunnels is true if other programs have tunnel devices that could
// receive packets for VIPs. The values are copied to OwnTunnelDevices, SharedTunnelDevices and OtherTunnels in
// model.Shared.
type tunnelDeviceCache struct {
	isCached                  bool
	ownDevices, sharedDevices []string
	hasOtherTunnels           bool
	// ownDevicesDown is true once Fairlead's devices are down. It starts as false, because the previous speaker may have left
	// some up.
	ownDevicesDown bool
}

// restrictTunnelDevices adds to the wanted state the tunnel devices whose senders nftables must restrict. On a node
// without tunnel endpoints it takes the devices down instead, and keeps the restriction only if that fails.
func (s *applyStep) restrictTunnelDevices() {
	devices := &s.tunnelDevices
	if len(s.want.TunnelEndpoints) > 0 {
		devices.ownDevicesDown = false
	} else if !devices.ownDevicesDown {
		s.releaseTunnelDevices()
	}
	if devices.ownDevicesDown {
		return
	}

	if !devices.isCached || s.cacheValidity[LayerAddresses] != cacheValid {
		addresses := s.kernel.Addresses
		*devices = tunnelDeviceCache{
			isCached: true, ownDevices: addresses.OwnTunnels(), sharedDevices: addresses.SharedTunnels(), hasOtherTunnels: addresses.OtherTunnels(),
		}
	}

	s.want.OwnTunnelDevices = devices.ownDevices
	s.want.SharedTunnelDevices = devices.sharedDevices
	s.want.OtherTunnels = devices.hasOtherTunnels
}

// releaseTunnelDevices takes Fairlead's tunnel devices down. It first removes the routing rules for decapsulated
// packets, because another program may keep a device up.
func (s *applyStep) releaseTunnelDevices() {
	s.syncTunnelDecap()
	made, err := s.kernel.Addresses.ReleaseTunnels()
	s.outcome.Writes += made
	s.tunnelDevices = tunnelDeviceCache{ownDevicesDown: err == nil}
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
	}
}

// bringUpTunnelDevices brings up the devices for the forwarding mode Tunnel. After an error, a VIP is marked as failed
// only if this node is its backend and not its holder, because a holder can balance connections without a tunnel
// device.
func (s *applyStep) bringUpTunnelDevices() {
	if s.cacheValidity[LayerAddresses] == cacheValid && slices.Equal(s.appliedState.TunnelDevices, s.want.TunnelDevices) &&
		slices.Equal(s.appliedState.VIPs.DSRBackends(), s.want.VIPs.DSRBackends()) {
		return
	}
	for _, name := range s.want.TunnelDevices {
		made, err := s.kernel.Addresses.BringUpTunnel(name)
		s.outcome.Writes += made
		if err == nil {
			err = s.setDSRSysctls() // the sysctls of a device can be set only after it exists
		}
		if err != nil {
			s.failBackendsOnDevice(name, err)
		}
	}
}

func (s *applyStep) failBackendsOnDevice(device string, err error) {
	backends := slices.DeleteFunc(s.want.VIPs.DSRBackends(), func(backend model.DSRBackend) bool {
		return !backend.TunnelEndpoint.IsValid() || model.TunnelDevice(backend.Addr, backend.TunnelEndpoint) != device
	})
	if len(backends) > 0 {
		s.failDSRBackends(backends, err)
	}
}

// decapState is the last result of syncTunnelDecap.
type decapState struct {
	vips, endpoints []netip.Addr
	hasSCTPPort     bool // true if a pod that sees the source IP of its clients has an SCTP port
	failures        model.TunnelFailures
	err             error
}

// hasSameSetup reports whether two states need the same settings in the kernel.
func (d decapState) hasSameSetup(other decapState) bool {
	return d.hasSCTPPort == other.hasSCTPPort && slices.Equal(d.vips, other.vips) && slices.Equal(d.endpoints, other.endpoints)
}

// syncTunnelDecap lets this node decapsulate the packets that other nodes send through tunnels to its pods. An error
// does not mark any VIP as failed, because the other nodes then masquerade connections to these pods instead.
func (s *applyStep) syncTunnelDecap() {
	var want decapState
	for _, tunnel := range s.want.PodTunnels {
		if tunnel.Pod.IsUnspecified() {
			want.endpoints = append(want.endpoints, tunnel.Endpoint)
		}
	}

	for _, vip := range s.want.VIPs {
		for i := range vip.VirtualServices {
			f := &vip.VirtualServices[i].Frontend
			if !f.Mark.IsForTunnels() {
				continue
			}
			want.hasSCTPPort = want.hasSCTPPort || f.Proto == model.SCTP
			if len(want.endpoints) > 0 {
				want.vips = append(want.vips, f.Addr)
			}
		}
	}
	want.vips = slices.Compact(want.vips)

	last := &s.tunnelDecap
	if s.cacheValidity[LayerAddresses] != cacheValid || last.err != nil || !want.hasSameSetup(*last) {
		s.configureDecap(&want)
		*last = want
	}

	s.outcome.TunnelEndpoints = last.endpoints
	if len(last.endpoints) == 0 {
		s.outcome.DecapError = last.err
	} else {
		s.outcome.TunnelFailures = last.failures
	}
}

// configureDecap programs the kernel, and removes the tunnel endpoints of each address family that fails.
func (s *applyStep) configureDecap(want *decapState) {
	made, err := s.kernel.Addresses.ConfigureDecap(want.vips, want.endpoints)
	s.outcome.Writes += made

	var working []netip.Addr
	for _, endpoint := range want.endpoints {
		if failure := model.FailureOf(err, endpoint); failure != nil {
			want.failures = append(want.failures, model.TunnelFailure{IPv6: endpoint.Is6(), Why: failure.Error()})
		} else {
			working = append(working, endpoint)
		}
	}

	changed, errSysctls := s.kernel.Sysctls.ConfigureDecap(len(working) > 0, want.hasSCTPPort)
	s.outcome.Writes += len(changed)
	want.endpoints = working
	want.err = errors.Join(err, errSysctls)
	if errSysctls != nil {
		want.endpoints = nil
	}
}
