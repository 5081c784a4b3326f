package bgp

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"
)

func waitForProblem(t *testing.T, s *Speaker, want string) {
	t.Helper()
	eventually(t, func() error {
		if got := s.Sessions()[0].Problem; (got == "") != (want == "") || !strings.Contains(got, want) {
			return fmt.Errorf("the problem is %q, want %q", got, want)
		}
		return nil
	})
}

func TestARetryDoesNotHideWhyTheRouterClosedTheSession(t *testing.T) {
	t.Parallel()
	r, s := newRouter(t, 64513, nil), newTestSpeaker(t)
	must(t, s.Set(testNode, []Peer{r.peer()}, []Route{{VIP: vip4}}))
	r.waitForRoutes(t, "198.51.100.1/32 path 64512 by 127.0.0.1")
	must(t, r.DisablePeer(t.Context(), &api.DisablePeerRequest{Address: loopback.String()}))
	waitForProblem(t, s, "was shut down")
	s.sessions.recordFailure(loopback, (*session).explainSilentClose)
	if got := s.Sessions()[0].Problem; !strings.Contains(got, "was shut down") {
		t.Errorf("after a retry the problem is %q", got)
	}

	must(t, r.EnablePeer(t.Context(), &api.EnablePeerRequest{Address: loopback.String()}))
	waitForProblem(t, s, "")
	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	if got := s.sessions.byRouter[loopback].explainSilentClose(); strings.Contains(got, "was shut down") {
		t.Errorf("a later failure would be explained with %q", got)
	}
}

func TestNotificationsHaveAdvice(t *testing.T) {
	s := session{peer: Peer{ASN: 64512, LocalASN: 64513, Hold: 9 * time.Second}}
	for want, code := range map[string][2]uint8{
		"maximum-prefix":                  {bgp.BGP_ERROR_CEASE, bgp.BGP_ERROR_SUB_MAXIMUM_NUMBER_OF_PREFIXES_REACHED},
		"spec.holdSeconds":                {bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, bgp.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME},
		"swap spec.asn and spec.localASN": {bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, bgp.BGP_ERROR_SUB_BAD_PEER_AS},
	} {
		if got := s.explainReceivedNotification(code[0], code[1]); !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestTheCallerExplainsFailedConnections(t *testing.T) {
	explain := func(failure ConnectFailure) string { return "explained " + string(failure.Error) }
	for err, want := range map[error]ConnectError{
		os.ErrDeadlineExceeded: TimedOut, unix.ECONNREFUSED: Refused,
		unix.EHOSTUNREACH: Unreachable, unix.ENETUNREACH: Unreachable, unix.EACCES: Unreachable,
	} {
		if got := new(session).explainConnectError("dial tcp 192.0.2.1:179: "+err.Error(), explain); got != "explained "+string(want) {
			t.Errorf("%v: got %q, want %q", err, got, want)
		}
	}
}

func TestBFDPacketsOfTheOtherModeAreNamed(t *testing.T) {
	for _, test := range []struct {
		near   bool
		sender netip.Addr
		want   string
	}{
		{true, loopback, "the router uses multihop BFD"},
		{false, loopback, "the router uses single-hop BFD"},
		{true, vip4, "the router does not answer BFD packets"},
	} {
		s := newSessionTracker(klog.Background(), func() {})
		s.recordOpening(Peer{Router: loopback, Source: loopback, BFD: true, Near: test.near})
		s.logger().Debug("Unknown BFD peer", slog.Any("Peer", test.sender))
		if got := s.byRouter[loopback].explainMissingBFD(time.Now()); !strings.HasPrefix(got, test.want) {
			t.Errorf("got %q, want %q", got, test.want)
		}
		if got := s.byRouter[loopback].explainMissingBFD(time.Now().Add(bfdStartTimeout)); !strings.Contains(got, "does not answer") {
			t.Errorf("after the packets have stopped, got %q", got)
		}
	}
}
