package main

import (
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// neighbour is a session of a node, as a router sees it.
type neighbour struct {
	node string
	// addr is the address from which the session comes. It is invalid if nobody knows the address.
	addr netip.Addr
	// far says that addr is not on a link of the router.
	far bool
	// router is the other end of the session. It is invalid if there are several.
	router netip.Addr
}

func (n neighbour) isLinkLocal() bool { return n.addr.Is6() && n.addr.IsLinkLocalUnicast() }

// neighboursOf returns the sessions of the nodes of a BGPPeer with all its routers, or with one.
func neighboursOf(peer *v1alpha1.BGPPeer, facts explain.Facts, only netip.Addr) (out []neighbour, err error) {
	for _, node := range facts.Nodes {
		applies, err := plan.PeersWith(peer, node.Labels)
		if err != nil {
			return nil, fmt.Errorf("BGPPeer %s: %w", peer.Name, err)
		}
		if !applies {
			continue
		}
		info, first := facts.Heartbeats[node.Name].Info, len(out)
		for _, session := range sessionsOf(peer, info) {
			if only.IsValid() && session.Router.WithZone("") != only.WithZone("") {
				continue
			}
			if !session.Local.IsValid() {
				session.Local = likelySource(peer, session.Router, node, info)
			}
			next := neighbour{node.Name, session.Local, isFar(peer, session, info), session.Router}
			same := slices.IndexFunc(out[first:], func(n neighbour) bool { return n.addr == next.addr && n.far == next.far })
			if same < 0 {
				out = append(out, next)
			} else if out[first+same].router != next.router {
				out[first+same].router = netip.Addr{}
			}
		}
	}
	return out, nil
}

// sessionsOf returns the sessions that a speaker reports for a BGPPeer, and those that it has yet to try.
func sessionsOf(peer *v1alpha1.BGPPeer, info election.Info) (out []model.BGPSession) {
	var routers []netip.Addr
	for _, text := range peer.Spec.Addresses {
		if router, err := plan.RouterOf(text); err == nil {
			routers = append(routers, router)
		}
	}
	reported := slices.DeleteFunc(slices.Clone(info.Sessions), func(s model.BGPSession) bool {
		return s.Peer != peer.Name || !s.Router.IsValid()
	})
	if len(routers) == 0 && len(reported) > 0 {
		return reported
	}
	if len(routers) == 0 {
		routers = slices.DeleteFunc(slices.Clone(info.Gateways), func(gateway netip.Addr) bool {
			return gateway.Is6() && slices.ContainsFunc(info.Gateways, netip.Addr.Is4)
		})
	}
	for _, router := range routers {
		session := model.BGPSession{Router: router}
		if i := slices.IndexFunc(reported, func(s model.BGPSession) bool { return s.Router == router }); i >= 0 {
			session = reported[i]
		}
		out = append(out, session)
	}
	if len(out) == 0 {
		return []model.BGPSession{{}} // with a gateway that only the node knows
	}
	return out
}

// likelySource returns the address from which a session comes in most networks, for a speaker that has
// not told it. The result is invalid if only the node can know it.
func likelySource(peer *v1alpha1.BGPPeer, router netip.Addr, node *corev1.Node, info election.Info) netip.Addr {
	known := kube.NodeAddresses(node)
	if source, err := netip.ParseAddr(peer.Spec.SourceAddress); err == nil {
		if len(info.Addresses) > 0 && !slices.Contains(info.Addresses, source) {
			return netip.Addr{}
		}
		return source
	}
	if peer.Spec.SourceInterface != "" || router.Is6() && router.IsLinkLocalUnicast() {
		return netip.Addr{}
	}
	is4 := router.Is4() || !router.IsValid() && slices.ContainsFunc(known, netip.Addr.Is4)
	link := linkTo(router, info)
	candidates := slices.DeleteFunc(slices.Concat(known, info.Addresses), func(addr netip.Addr) bool {
		return !contains(link, addr)
	})
	for _, addr := range slices.Concat(candidates, known) {
		if addr.Is4() == is4 {
			return addr
		}
	}
	return netip.Addr{}
}

// isFar reports whether the two ends of a session are on different links. The speaker decides in the same
// way whether BFD crosses routers.
func isFar(peer *v1alpha1.BGPPeer, session model.BGPSession, info election.Info) bool {
	router, chosen := session.Router, peer.Spec.SourceAddress+peer.Spec.SourceInterface != ""
	link := linkTo(router, info)
	switch {
	case !router.IsValid() || router.IsLinkLocalUnicast() || len(info.Interfaces)+len(info.Gateways) == 0:
		return false
	case link != nil:
		return chosen && !contains(link, session.Local)
	}
	return chosen || !slices.Contains(info.Gateways, router)
}

// linkTo returns the networks of the node's interface that has a router on its link.
func linkTo(router netip.Addr, info election.Info) []netip.Prefix {
	for _, item := range info.Interfaces {
		if contains(item.Prefixes, router) {
			return item.Prefixes
		}
	}
	return nil
}

func contains(networks []netip.Prefix, addr netip.Addr) bool {
	return slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(addr) })
}
