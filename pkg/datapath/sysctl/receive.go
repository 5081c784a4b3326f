package sysctl

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// receiverSettings are for a node that has VIPs as a backend but does not announce them
// (ip-sysctl.rst).
var receiverSettings = []setting{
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

// loopSettings let packets return through the loop to pods of this node: see model.LoopOut.
var loopSettings = []setting{
	{"ipv4/conf/" + model.LoopIn + "/rp_filter", "2", "packets in the loop have the address of a client", ""},
	{"ipv4/conf/" + model.LoopIn + "/accept_local", "1", "packets in the loop may be masqueraded", ""},
}

// ConfigureDSR sets the sysctls of a node that has VIPs as a backend. Clients' packets reach the node
// through the holder or a tunnel, and replies go directly to the client. ConfigureDSR returns the names
// of changed sysctls, like Apply.
func (s *Sysctls) ConfigureDSR() (changed []string, err error) {
	return s.setAll(slices.Concat(receiverSettings, s.existing(tunnelSettings)))
}

// ConfigureDecap sets the sysctls for pods that see their clients, and returns the changes like Receive. tunnels
// says that the node takes packets in tunnels for its pods. sctp says that a pod that sees its clients has
// an SCTP port.
//
// With sctp, associations continue after a change of holder. In return, a masqueraded association gets no
// answer when its pod ends. Without sctp, the kernel aborts the association at once.
func (s *Sysctls) ConfigureDecap(tunnels, sctp bool) (changed []string, err error) {
	sloppy := setting{"ipv4/vs/sloppy_sctp", "0", "associations of ended pods are aborted", noIPVS}
	if sctp {
		sloppy.value, sloppy.why = "1", "associations continue after a change of holder"
	}
	settings := []setting{sloppy}
	if tunnels {
		settings = append(settings, s.existing(tunnelSettings)...)
	}
	return s.setAll(s.possible(settings))
}

// existing returns the settings of the devices that exist.
func (s *Sysctls) existing(settings []setting) []setting {
	return slices.DeleteFunc(slices.Clone(settings), func(setting setting) bool {
		_, err := s.read(setting.path)
		return errors.Is(err, fs.ErrNotExist)
	})
}
