package datapath

import (
	"fmt"

	"github.com/fairlead/fairlead/pkg/model"
)

// guardForwarding adds the rules that keep a fairlead-lb host from becoming a router because Fairlead has turned on
// forwarding (nftables/rules/forward-guard.nft). They stay after the last frontend is removed, as the sysctl does. A
// cluster node gets none, because it is a router anyway.
func (s *applyStep) guardForwarding() {
	if !s.kernel.Standalone {
		return
	}
	guards, err := s.forwardGuards()
	if err != nil {
		s.vipErrs = append(s.vipErrs, fmt.Errorf("find the interfaces between which this host must not route: %w", err))
		guards = s.tableContent.ForwardGuards
	}
	s.want.ForwardGuards = guards
}

func (d *Datapath) forwardGuards() ([]model.ForwardGuard, error) {
	changes, err := d.kernel.Sysctls.ForwardingChanges()
	if err != nil || len(changes) == 0 {
		return nil, err
	}
	guards, _, err := d.kernel.Addresses.ForwardGuards(changes)
	return guards, err
}
