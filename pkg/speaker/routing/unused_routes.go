package routing

import (
	"net/netip"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/fairlead/fairlead/pkg/model"
)

// UnusedRoutes is the set of VIPs whose route some router does not use, according to the heartbeats. nil is the empty set.
type UnusedRoutes struct{ vips sets.Set[netip.Addr] }

// Has reports whether a VIP is in the set.
func (u *UnusedRoutes) Has(vip netip.Addr) bool { return u != nil && u.vips.Has(vip) }

// update returns the set for the sessions of all nodes. It returns the receiver if nothing has changed.
func (u *UnusedRoutes) update(sessions map[string][]model.BGPSession) *UnusedRoutes {
	vips := sets.New[netip.Addr]()
	for _, ofNode := range sessions {
		for i := range ofNode {
			vips.Insert(ofNode[i].Unused...)
		}
	}
	switch {
	case len(vips) == 0:
		return nil
	case u != nil && u.vips.Equal(vips):
		return u
	}
	return &UnusedRoutes{vips}
}
