package datapath

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// A tunnel device that is up decapsulates the packets of all senders, and rules/tunnels.nft is its guard. Both exist
// while the node has tunnel endpoints. The guard comes before the devices, and goes after them.

// tunnelDevices is what the kernel last said about the tunnel devices: see the fields of model.Shared.
type tunnelDevices struct {
	known       bool
	own, shared []string
	others      bool
	released    bool // none is up for Fairlead; an earlier process may have left some up
}

// guardTunnelDevices adds to the wanted state which devices the table must guard. On a node without tunnel endpoints it takes
// the devices down instead, and keeps the guard only if that fails.
func (s *step) guardTunnelDevices() {
	devices := &s.tunnelDevices
	if len(s.want.TunnelEndpoints) > 0 {
		devices.released = false
	} else if !devices.released {
		s.releaseTunnelDevices()
	}
	if devices.released {
		return
	}
	if !devices.known || s.cache[LayerAddresses] != cacheValid {
		addresses := s.kernel.Addresses
		*devices = tunnelDevices{known: true, own: addresses.OwnTunnels(), shared: addresses.SharedTunnels(), others: addresses.OtherTunnels()}
	}
	s.want.OwnTunnelDevices = devices.own
	s.want.SharedTunnelDevices = devices.shared
	s.want.OtherTunnels = devices.others
}

// releaseTunnelDevices also removes the routing rules for decapsulated packets, because another program may keep a device up.
func (s *step) releaseTunnelDevices() {
	s.syncTunnelDecap()
	made, err := s.kernel.Addresses.ReleaseTunnels()
	s.outcome.Writes += made
	s.tunnelDevices = tunnelDevices{released: err == nil}
	if err != nil {
		s.vipErrs = append(s.vipErrs, err)
	}
}

// bringUpTunnelDevices brings up the devices for forwarding Tunnel. A failure concerns only the VIPs of which this node is
// a mere backend, because a holder can balance without a device.
func (s *step) bringUpTunnelDevices() {
	if s.cache[LayerAddresses] == cacheValid && slices.Equal(s.applied.TunnelDevices, s.want.TunnelDevices) &&
		slices.Equal(s.applied.VIPs.DSRBackends(), s.want.VIPs.DSRBackends()) {
		return
	}
	for _, name := range s.want.TunnelDevices {
		made, err := s.kernel.Addresses.BringUpTunnel(name)
		s.outcome.Writes += made
		if err == nil {
			err = s.setDSRSysctls() // a device has no settings before its creation
		}
		if err != nil {
			s.failBackendsBehind(name, err)
		}
	}
}

func (s *step) failBackendsBehind(device string, err error) {
	backends := slices.DeleteFunc(s.want.VIPs.DSRBackends(), func(backend model.DSRBackend) bool {
		return !backend.TunnelEndpoint.IsValid() || model.TunnelDevice(backend.Addr, backend.TunnelEndpoint) != device
	})
	if len(backends) > 0 {
		s.failDSRBackends(backends, err)
	}
}
