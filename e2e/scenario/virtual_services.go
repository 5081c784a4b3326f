package scenario

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// VirtualService is the IPVS virtual service of a TCP frontend on a node.
type VirtualService struct {
	Scheduler string
	// Weights are the weights of the backends.
	Weights map[netip.AddrPort]int
}

// String lists the backends in arbitrary order.
func (s VirtualService) String() string {
	return fmt.Sprintf("scheduler %s, weights %v", s.Scheduler, s.Weights)
}

// ReadVirtualService reads a TCP frontend from the output of ipvsadm on a node. It returns false if the
// frontend does not exist.
func ReadVirtualService(
	ctx context.Context, c cluster.Cluster, node string, frontend netip.AddrPort,
) (server VirtualService, found bool, err error) {
	text, err := c.Output(ctx, node, "sh", "-c", InAllNamespaces("ipvsadm -Ln"))
	if err != nil {
		return VirtualService{}, false, err
	}
	server = VirtualService{Weights: map[netip.AddrPort]int{}}
	ours := false
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		switch {
		case len(fields) >= 3 && fields[0] == "TCP":
			ours = fields[1] == frontend.String()
			if ours {
				server.Scheduler = fields[2]
			}
		case ours && len(fields) >= 4 && fields[0] == "->":
			backend, err := netip.ParseAddrPort(fields[1])
			if err != nil {
				return VirtualService{}, false, fmt.Errorf("read ipvsadm's %q: %w", line, err)
			}
			server.Weights[backend], err = strconv.Atoi(fields[3])
			if err != nil {
				return VirtualService{}, false, fmt.Errorf("read ipvsadm's %q: %w", line, err)
			}
		}
	}
	return server, server.Scheduler != "", nil
}
