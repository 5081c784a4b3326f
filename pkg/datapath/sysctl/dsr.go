package sysctl

import (
	"errors"
	"io/fs"
	"slices"
)

// strictARPSettings keep a node from using VIPs in ARP (ip-sysctl.rst). A node needs them if it has VIPs that it must
// not announce on the LAN, as a DSR backend does.
var strictARPSettings = []setting{arpIgnore, arpAnnounce}

// tunnelSettings make tunnel devices accept packets from clients that are reachable through
// another interface.
var tunnelSettings = []setting{tunnelFilter4, tunnelFilter6}

// policyLoopSettings make the kernel accept packets from the policy loop, which is the veth pair that makes
// NetworkPolicies apply to connections from IPVS to local pods (see model.LoopOut).
var policyLoopSettings = []setting{loopFilter, loopAcceptLocal}

// ConfigureDSR prepares the node to be a backend with direct server return (DSR): it turns on strict ARP, and makes the
// reverse path filters of the tunnel devices loose. With DSR, the packets of clients arrive from the node that holds
// the VIP or through a tunnel, and replies go directly to the clients. Like Apply, ConfigureDSR returns the names of
// the changed sysctls.
func (s *Sysctls) ConfigureDSR() (changed []string, err error) {
	return s.setAll(slices.Concat(strictARPSettings, s.filterExistingDevices(tunnelSettings)))
}

// ConfigureDecap sets the sysctls for pods that see the source IP of their clients, and returns the changes like Apply.
// The parameter tunnels is true if the node decapsulates packets for its pods, and sctp is true if such a pod has an
// SCTP port.
//
// If sctp is true, SCTP associations survive a move of the VIP (sloppy_sctp=1). The drawback is that a masqueraded
// association times out when its pod stops. If sctp is false, such an association is aborted immediately.
func (s *Sysctls) ConfigureDecap(tunnels, sctp bool) (changed []string, err error) {
	settings := []setting{strictSCTP}
	if sctp {
		settings = []setting{sloppySCTP}
	}
	if tunnels {
		settings = append(settings, s.filterExistingDevices(tunnelSettings)...)
	}
	return s.setAll(s.filterNeeded(settings))
}

// filterExistingDevices returns the settings of the devices that exist.
func (s *Sysctls) filterExistingDevices(settings []setting) []setting {
	return slices.DeleteFunc(slices.Clone(settings), func(setting setting) bool {
		_, err := s.read(setting.path)
		return errors.Is(err, fs.ErrNotExist)
	})
}
