package bgp

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"github.com/osrg/gobgp/v4/pkg/server"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"
)

// The node and the router are processes on loopback addresses.
var (
	loopback = netip.MustParseAddr("127.0.0.1")
	testNode = Node{
		ID: netip.MustParseAddr("192.0.2.2"), IPv4: netip.MustParseAddr("192.0.2.2"),
		IPv6: netip.MustParseAddr("2001:db8::2"),
	}
	vip4, vip6 = netip.MustParseAddr("198.51.100.1"), netip.MustParseAddr("2001:db8:1::1")
)

// router is a gobgp server that acts as the router in tests.
type router struct {
	*server.BgpServer
	addr netip.Addr
	port uint16
}

// newRouter starts a router with AS number 64513 on loopback. change may modify its neighbor.
func newRouter(t *testing.T, asn uint32, change func(*api.Peer)) *router {
	t.Helper()
	return newRouterAt(t, loopback, asn, change)
}

func newRouterAt(t *testing.T, addr netip.Addr, asn uint32, change func(*api.Peer)) *router {
	t.Helper()
	listener, err := net.Listen("tcp", netip.AddrPortFrom(addr, 0).String())
	if err != nil {
		t.Fatal(err)
	}
	port := listener.Addr().(*net.TCPAddr).Port
	listener.Close()
	r := &router{BgpServer: server.NewBgpServer(), addr: addr, port: uint16(port)}
	go r.Serve()
	t.Cleanup(r.Stop)
	must(t, r.StartBgp(t.Context(), &api.StartBgpRequest{Global: &api.Global{
		Asn: asn, RouterId: "192.0.2.1", ListenPort: int32(port), ListenAddresses: []string{addr.String()},
	}}))
	neighbour := &api.Peer{
		Conf:            &api.PeerConf{NeighborAddress: "127.0.0.1", PeerAsn: 64512},
		Transport:       &api.Transport{PassiveMode: true},
		GracefulRestart: &api.GracefulRestart{Enabled: true, RestartTime: 30},
	}
	for _, afi := range []api.Family_Afi{api.Family_AFI_IP, api.Family_AFI_IP6} {
		neighbour.AfiSafis = append(neighbour.AfiSafis, &api.AfiSafi{
			Config: &api.AfiSafiConfig{
				Family: &api.Family{Afi: afi, Safi: api.Family_SAFI_UNICAST}, Enabled: true,
			},
			MpGracefulRestart: &api.MpGracefulRestart{
				Config: &api.MpGracefulRestartConfig{Enabled: true},
			},
		})
	}
	if change != nil {
		change(neighbour)
	}
	must(t, r.AddPeer(t.Context(), &api.AddPeerRequest{Peer: neighbour}))
	return r
}

// routes lists the routes that the router has, as "VIP path PATH by NEXTHOP preference N".
func (r *router) routes(t *testing.T) (out []string) {
	t.Helper()
	for _, family := range []bgp.Family{bgp.RF_IPv4_UC, bgp.RF_IPv6_UC} {
		must(t, r.ListPath(apiutil.ListPathRequest{TableType: api.TableType_TABLE_TYPE_GLOBAL, Family: family},
			func(prefix bgp.NLRI, paths []*apiutil.Path) {
				for _, path := range paths {
					out = append(out, describe(prefix, path))
				}
			}))
	}
	slices.Sort(out)
	return out
}

func describe(prefix bgp.NLRI, path *apiutil.Path) string {
	text := prefix.String()
	for _, attribute := range path.Attrs {
		switch a := attribute.(type) {
		case *bgp.PathAttributeNextHop:
			text += " by " + a.Value.String()
		case *bgp.PathAttributeMpReachNLRI:
			text += " by " + a.Nexthop.String()
		case *bgp.PathAttributeAsPath:
			text += " path " + bgp.AsPathString(a)
		case *bgp.PathAttributeLocalPref:
			text += fmt.Sprintf(" preference %d", a.Value)
		case *bgp.PathAttributeCommunities, *bgp.PathAttributeLargeCommunities,
			*bgp.PathAttributeExtendedCommunities:
			text += " " + attribute.String()
		}
	}
	return text
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newTestSpeaker(t *testing.T) *Speaker {
	t.Helper()
	s := New(klog.Background(), func() {})
	t.Cleanup(func() { must(t, s.Set(testNode, nil, nil)) })
	return s
}

func (r *router) peer() Peer {
	return Peer{Router: cmp.Or(r.addr, loopback), Port: r.port, LocalASN: 64512, Hold: 9 * time.Second}
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		err := check()
		if err == nil {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatal(err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func (r *router) waitForRoutes(t *testing.T, want ...string) {
	t.Helper()
	eventually(t, func() error {
		if got := r.routes(t); !slices.Equal(got, want) {
			return fmt.Errorf("the router has\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		return nil
	})
}

func TestRoutesOfBothFamiliesReachARouter(t *testing.T) {
	r, s := newRouter(t, 64513, nil), newTestSpeaker(t)
	peers := []Peer{r.peer()}
	must(t, s.Set(testNode, peers, []Route{
		{VIP: vip4, Communities: "64512:100,64512:1:100"}, {VIP: vip6},
	}))
	r.waitForRoutes(t,
		"198.51.100.1/32 path 64512 by 127.0.0.1 {Communities: 64512:100} "+
			"{LargeCommunity: [ 64512:1:100]}",
		"2001:db8:1::1/128 path 64512 by 2001:db8::2")
	eventually(t, func() error {
		got := s.Sessions()
		oneIsUp := len(got) == 1 && got[0].Problem == ""
		if !oneIsUp || got[0].Since.IsZero() || got[0].Local != loopback {
			return fmt.Errorf("sessions %v, want one without a problem", got)
		}
		return nil
	})
	must(t, s.Set(testNode, peers, []Route{{VIP: vip4, Rank: 2}}))
	r.waitForRoutes(t, "198.51.100.1/32 path 64512 64512 64512 by 127.0.0.1")
	must(t, s.Set(testNode, peers, nil))
	r.waitForRoutes(t)
}

func TestARouterOfTheSameASPrefersOtherNodesByPreference(t *testing.T) {
	r, s := newRouter(t, 64512, nil), newTestSpeaker(t)
	set := func() { must(t, s.Set(testNode, []Peer{r.peer()}, []Route{{VIP: vip4, Rank: 1}})) }
	set()
	eventually(t, func() error {
		if got := s.Sessions(); got[0].Problem != "" {
			return fmt.Errorf("no session: %s", got[0].Problem)
		}
		return nil
	})
	set() // the speaker also calls Set after each notification
	r.waitForRoutes(t, "198.51.100.1/32 path  by 127.0.0.1 preference 99")
}

func TestNoRouteOfARouterIsAccepted(t *testing.T) {
	r, s := newRouter(t, 64513, nil), newTestSpeaker(t)
	foreign, err := Route{VIP: netip.MustParseAddr("203.0.113.1")}.toGoBGPPath(nil)
	must(t, err)
	_, err = r.AddPath(apiutil.AddPathRequest{Paths: []*apiutil.Path{foreign}})
	must(t, err)
	must(t, s.Set(testNode, []Peer{r.peer()}, []Route{{VIP: vip4}}))
	list := func(table api.TableType, name string) (count int) {
		must(t, s.server.ListPath(apiutil.ListPathRequest{TableType: table, Name: name, Family: bgp.RF_IPv4_UC},
			func(bgp.NLRI, []*apiutil.Path) { count++ }))
		return count
	}
	eventually(t, func() error {
		if list(api.TableType_TABLE_TYPE_ADJ_IN, "127.0.0.1") == 0 {
			return fmt.Errorf("the router's route did not arrive")
		}
		return nil
	})
	if got := list(api.TableType_TABLE_TYPE_GLOBAL, ""); got != 1 {
		t.Errorf("the node has %d routes, want only its own", got)
	}
}

// newClosingListener accepts connections, and closes them at once.
func newClosingListener(t *testing.T) net.Listener {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	return listener
}

func TestMissingSessionsHaveAReason(t *testing.T) {
	closing := newClosingListener(t)
	portOf := func(l net.Listener) uint16 { return uint16(l.Addr().(*net.TCPAddr).Port) }
	free, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	free.Close()
	password := func(p *api.Peer) { p.Conf.AuthPassword = "right" }
	expects := func(asn uint32) func(*api.Peer) {
		return func(p *api.Peer) { p.Conf.PeerAsn = asn }
	}
	for name, test := range map[string]struct {
		peer func() Peer
		want string
	}{
		"nobody listens": {func() Peer { return (&router{port: portOf(free)}).peer() }, "connection refused"},
		"no such neighbour": {func() Peer { return (&router{port: portOf(closing)}).peer() },
			"configure neighbor 127.0.0.1 with remote-as 64512"},
		"the router expects another AS number": {func() Peer { return newRouter(t, 64513, expects(64999)).peer() },
			"neighbor 127.0.0.1 needs remote-as 64512"},
		"the router has another AS number": {func() Peer {
			peer := newRouter(t, 64513, nil).peer()
			peer.ASN = 64999
			return peer
		}, "ASN is not 64999"},
		"wrong password": {func() Peer {
			peer := newRouter(t, 64513, password).peer()
			peer.Password = "wrong"
			return peer
		}, string(TimedOut)},
		"no password": {func() Peer { return newRouter(t, 64513, password).peer() }, string(TimedOut)},
		"a password that the router does not have": {func() Peer {
			peer := newRouter(t, 64513, nil).peer()
			peer.Password = "right"
			return peer
		}, string(TimedOut)},
		"a password that is too long": {func() Peer {
			peer := newRouter(t, 64513, nil).peer()
			peer.Password = strings.Repeat("long", 21)
			return peer
		}, "the password is longer than 80 bytes"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTestSpeaker(t)
			must(t, s.Set(testNode, []Peer{test.peer()}, nil))
			eventually(t, func() error {
				if got := s.Sessions()[0].Problem; !strings.Contains(got, test.want) {
					return fmt.Errorf("problem %q, want %q", got, test.want)
				}
				return nil
			})
		})
	}
}

// The test uses the error that Linux returns if it was built without CONFIG_TCP_MD5SIG.
func TestAKernelWithoutPasswordsSaysSo(t *testing.T) {
	refusal := "dial tcp 192.0.2.1:179: " + os.NewSyscallError("setSockOpt", unix.ENOPROTOOPT).Error()
	secured := session{peer: Peer{Password: "right"}}
	if got := secured.explainConnectError(refusal, nil); !strings.Contains(got, "CONFIG_TCP_MD5SIG") {
		t.Errorf("problem %q", got)
	}
}

// Routers usually configure their neighbors by global address, and close a connection from a link-local address.
func TestALinkLocalGatewayNeedsAnotherAddress(t *testing.T) {
	gateway := session{peer: Peer{Router: netip.MustParseAddr("fe80::1%eth0")}}
	if got := gateway.explainSilentClose(); !strings.Contains(got, "another address of the router in spec.addresses") {
		t.Errorf("problem %q", got)
	}
}

// FRR has no router ID in a network without IPv4, so this error needs its own explanation.
func TestARouterWithoutAnIdentifierHasAReason(t *testing.T) {
	got := new(session).explainSentNotification(bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, bgp.BGP_ERROR_SUB_BAD_BGP_IDENTIFIER)
	if !strings.Contains(got, "BGP router ID is missing") {
		t.Errorf("problem %q", got)
	}
}

func TestAPasswordProtectsTheSession(t *testing.T) {
	r := newRouter(t, 64513, func(p *api.Peer) { p.Conf.AuthPassword = "right" })
	s, peer := newTestSpeaker(t), r.peer()
	peer.Password = "right"
	must(t, s.Set(testNode, []Peer{peer}, []Route{{VIP: vip4}}))
	r.waitForRoutes(t, "198.51.100.1/32 path 64512 by 127.0.0.1")
}

func TestASpeakerWithoutPeersRunsNothing(t *testing.T) {
	s := New(klog.Background(), func() {})
	must(t, s.Set(testNode, nil, []Route{{VIP: vip4}}))
	if s.server != nil || len(s.Sessions()) > 0 {
		t.Error("a BGP server runs without a peer")
	}
}
