package bgp

import (
	"net"
	"net/netip"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// Peer is a BGP neighbor: a router, with the settings of the session.
type Peer struct {
	// Router is the router's IP address. A link-local address has the interface name as its zone.
	Router netip.Addr
	// Port is the TCP port of the router. 0 means 179.
	Port uint16
	// Source is the node's local address in the session. If it is the zero Addr, the kernel chooses one.
	Source netip.Addr
	// LocalASN is the AS number of the node.
	LocalASN uint32
	// ASN is the AS number that the router must have. 0 accepts any.
	ASN uint32
	// Password is the TCP MD5 password of the session (RFC 2385). If it is empty, the session is not authenticated.
	Password string
	// Hold is the BGP hold time: the session is closed if the router sends nothing for this long.
	Hold time.Duration
	// BFD enables BFD, which detects a failed router with packets every 300 ms. Near is true if the router is directly
	// connected, which selects single-hop BFD (RFC 5881) instead of multihop BFD (RFC 5883).
	BFD, Near bool
	// NoRestart disables graceful restart, so the router drops the node's routes as soon as the session closes.
	NoRestart bool
}

// localAddress returns the address from which the node would reach the router. No packet is sent.
func (p Peer) localAddress() netip.Addr {
	if p.Source.IsValid() {
		return p.Source
	}
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(p.Router, bgp.BGP_PORT)))
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	local, _ := conn.LocalAddr().(*net.UDPAddr)
	return local.AddrPort().Addr().Unmap().WithZone("")
}

// peerConfig returns gobgp's configuration for a session with p, with IPv4 and IPv6 routes enabled.
func (s *Speaker) peerConfig(p Peer) *api.Peer {
	hold := uint64(p.Hold / time.Second)
	restart := RestartTime
	if s.shortRestartTime {
		restart = min(restart, p.Hold)
	}

	peer := &api.Peer{
		Conf: &api.PeerConf{
			NeighborAddress: p.Router.String(), PeerAsn: p.ASN, LocalAsn: p.LocalASN,
			AuthPassword: p.Password,
		},
		Timers: &api.Timers{Config: &api.TimersConfig{
			HoldTime: hold, KeepaliveInterval: max(hold/3, 1),
			ConnectRetry: 2, IdleHoldTimeAfterReset: 1,
		}},
		Transport: &api.Transport{RemotePort: uint32(p.Port)},
		// Send with TTL 255 and accept any TTL, because the router may be many hops away or use TTL security (RFC
		// 5082). EbgpMultihop is no alternative: gobgp applies it only if the peer's AS number is set and differs from
		// the node's.
		TtlSecurity: &api.TtlSecurity{Enabled: true, TtlMin: 1},
	}
	if p.Source.IsValid() {
		peer.Transport.LocalAddress = p.Source.String()
	}

	if !p.NoRestart {
		peer.GracefulRestart = &api.GracefulRestart{
			Enabled: true, RestartTime: uint32(restart / time.Second),
			DeferralTime: uint32(endOfRIBTime / time.Second), LocalRestarting: true,
		}
	}
	for _, is4 := range families {
		peer.AfiSafis = append(peer.AfiSafis, &api.AfiSafi{
			Config: &api.AfiSafiConfig{Family: familyOf(is4), Enabled: true},
			MpGracefulRestart: &api.MpGracefulRestart{
				Config: &api.MpGracefulRestartConfig{Enabled: !p.NoRestart},
			},
			PrefixLimits: &api.PrefixLimit{Family: familyOf(is4), MaxPrefixes: maxPrefixes},
		})
	}

	if p.BFD && !s.bfdPorts.inUse {
		const interval = 300_000 // µs
		peer.Bfd = &api.BfdPeerConfig{
			Enabled: true, DesiredMinimumTxInterval: interval, RequiredMinimumReceive: interval,
			DetectionMultiplier: 3, Multihop: !p.Near,
		}
	}
	return peer
}

// families is for looping over both IP families: true stands for IPv4 and false for IPv6, as in parameters named is4.
var families = [...]bool{true, false}

func familyOf(is4 bool) *api.Family {
	if is4 {
		return &api.Family{Afi: api.Family_AFI_IP, Safi: api.Family_SAFI_UNICAST}
	}
	return &api.Family{Afi: api.Family_AFI_IP6, Safi: api.Family_SAFI_UNICAST}
}
