package sysctl

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// strictARPSettings are for a node that has VIPs but does not announce them on the LAN, such as a DSR backend
// (ip-sysctl.rst).
var strictARPSettings = []setting{
	{"ipv4/conf/all/arp_ignore", "1", "only the holder may answer ARP requests for a VIP", ""},
	{
		"ipv4/conf/all/arp_announce", "2",
		"only the holder may send ARP requests with a VIP as sender", "",
	},
}

// tunnelSettings make tunnel devices accept packets from clients that are reachable through
// another interface.
var tunnelSettings = []setting{
	{
		"ipv4/conf/tunl0/rp_filter", "2",
		"replies to tunnelled packets do not go through the tunnel", "",
	},
	{
		"ipv4/conf/ip6tnl0/rp_filter", "2",
		"replies to tunnelled packets do not go through the tunnel", "",
	},
}

// policyLoopSettings let packets return through the policy loop to pods of this node: see model.LoopOut.
var policyLoopSettings = []setting{
	{"ipv4/conf/" + model.LoopIn + "/rp_filter", "2", "packets in the policy loop have the address of a client", ""},
	{"ipv4/conf/" + model.LoopIn + "/accept_local", "1", "packets in the policy loop may be masqueraded", ""},
}

// ConfigureDSR sets strict ARP and loose reverse path filters on tunnel devices, for a backend with direct
// server return (DSR). Clients' packets reach the node through the holder or a tunnel, and replies go directly
// to the client. ConfigureDSR returns the names of changed sysctls, like Apply.
func (s *Sysctls) ConfigureDSR() (changed []string, err error) {
	return s.setAll(slices.Concat(strictARPSettings, s.ofExistingDevices(tunnelSettings)))
}

// ConfigureDecap sets the sysctls for pods that see the source IP of their clients, and returns the changes like
// Apply. tunnels says that the node decapsulates packets for its pods. sctp says that such a pod has an SCTP
// port.
//
// With sctp, associations continue after a change of holder. In return, a masqueraded association gets no answer
// when its pod ends. Without sctp, the kernel aborts the association at once.
func (s *Sysctls) ConfigureDecap(tunnels, sctp bool) (changed []string, err error) {
	sloppy := setting{"ipv4/vs/sloppy_sctp", "0", "associations of ended pods are aborted", noIPVS}
	if sctp {
		sloppy.value = "1"
		sloppy.why = "associations continue after a change of holder"
	}
	settings := []setting{sloppy}
	if tunnels {
		settings = append(settings, s.ofExistingDevices(tunnelSettings)...)
	}
	return s.setAll(s.onlyNeeded(settings))
}

// ofExistingDevices returns the settings of the devices that exist.
func (s *Sysctls) ofExistingDevices(settings []setting) []setting {
	return slices.DeleteFunc(slices.Clone(settings), func(setting setting) bool {
		_, err := s.read(setting.path)
		return errors.Is(err, fs.ErrNotExist)
	})
}
