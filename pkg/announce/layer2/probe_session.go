package layer2

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// addressQuery is one ARP request or neighbor solicitation that asks which host has an address.
type addressQuery struct {
	model.Binding
	// unicastMAC is the MAC address for a unicast. With the zero value, the packet goes to all hosts.
	unicastMAC macAddr
	// fromOwnIP selects a normal request from this host's own IP address. Otherwise the packet is a probe from the
	// unspecified address, which a switch with ARP inspection may drop.
	fromOwnIP bool
}

// probeSession is the state of one call of Probe or Search. It sends probeCount rounds of ARP or NDP requests, and
// further rounds if a late answer has to be confirmed.
type probeSession struct {
	bindings []model.Binding
	targets  map[model.Binding]*probeTarget
	// limitProbes is true if the session sends fewer packets for the addresses whose holder is unknown. It probes all of
	// them in the first round, but at most one of them in each later round. The method Search sets it.
	limitProbes   bool
	halveWaits    bool // halves the waits between rounds (Config.FastSearch)
	round         int
	unsentQueries []addressQuery // the packets of the current round that have not been sent yet
	nextAt        time.Time
	foundClaims   map[netip.Addr]model.AddressClaim
	failures      model.Failures
	err           error
	done          chan struct{}
}

// probeTarget is the state of one address that a probeSession probes.
type probeTarget struct {
	holder    *expectedHolder // the node that is expected to have the address, or nil if unknown
	lastQuery addressQuery    // the last packet sent for the address, or zero if there was none
	// successors are the nodes that may have taken the address from the holder. Each round after the first asks one.
	successors []macAddr
	// unconfirmedMAC is the MAC address in an answer to a broadcast, which a switch may have sent from its cache. unicastsSent
	// counts the requests sent directly to that MAC address to confirm the answer.
	unconfirmedMAC macAddr
	unicastsSent   int
	// confirmDeadline is the time by which the host with the MAC address in unconfirmedMAC must answer a unicast
	// request. It is set only for hosts outside the cluster.
	confirmDeadline time.Time
}

// expectedHolder is a node that is expected to have some of the addresses that a session probes. If the node is down, none of
// its addresses answers, so each round of probes asks for only one of them as a sample. As soon as any host answers for
// one of these addresses, the session probes all of them.
type expectedHolder struct {
	holderKey
	bindings []model.Binding
	// maybeCachedReply is true if an answer with the holder's MAC address has arrived that a switch may have sent from its
	// cache. confirmedAlive is true if an answer has arrived that certainly came from the holder itself.
	maybeCachedReply, confirmedAlive bool
	hasReplied                       bool
	// probesAreDropped is true if the holder answered an ordinary request (one from this host's IP address), but not the
	// preceding probe (a request from the unspecified address). The session then assumes that the network drops probes,
	// and sends only ordinary requests to this holder.
	probesAreDropped bool
}

type holderKey struct {
	mac           macAddr
	interfaceName string
	isKnownHolder bool
}

func unknownHolder(model.Binding) (mac string, certain bool) { return "", false }

// newProbeSession returns a session whose first question is due at once. holderOf is like Config.Holder.
func newProbeSession(bindings []model.Binding, holderOf func(model.Binding) (string, bool)) *probeSession {
	s := &probeSession{
		bindings: slices.Clone(bindings), targets: make(map[model.Binding]*probeTarget, len(bindings)), nextAt: time.Now(),
		foundClaims: map[netip.Addr]model.AddressClaim{}, failures: model.Failures{}, done: make(chan struct{}),
	}

	holders := map[holderKey]*expectedHolder{}
	for _, b := range bindings {
		s.targets[b] = &probeTarget{}
		text, certain := holderOf(b)
		mac, valid := parseMAC(text)
		if !valid {
			continue
		}

		key := holderKey{mac, b.Interface, certain}
		if holders[key] == nil {
			holders[key] = &expectedHolder{holderKey: key}
		}
		holders[key].bindings = append(holders[key].bindings, b)
		s.targets[b].holder = holders[key]
	}
	return s
}

func parseMAC(text string) (_ macAddr, valid bool) {
	mac, err := net.ParseMAC(text)
	if err != nil || len(mac) != len(broadcast) {
		return macAddr{}, false
	}
	return macAddr(mac), true
}

// addSuccessors makes the session ask further nodes. successorsOf is like Config.Successors.
func (s *probeSession) addSuccessors(successorsOf func(model.Binding) []string) {
	for b, t := range s.targets {
		for _, text := range successorsOf(b) {
			if mac, valid := parseMAC(text); valid {
				t.successors = append(t.successors, mac)
			}
		}
	}
}

// nextRoundQueries returns the questions of the next round.
func (s *probeSession) nextRoundQueries() (questions []addressQuery) {
	for _, b := range s.bindings {
		t := s.targets[b]
		roundHasSuccessor := s.round > 0 && s.round < probeCount && s.round <= len(t.successors)
		if roundHasSuccessor && !s.isAddressInUse(b) {
			questions = append(questions, addressQuery{b, t.successors[s.round-1], true})
		}
		if q, needed := s.queryFor(b); needed {
			questions = append(questions, q)
		}
	}
	return questions
}

func (s *probeSession) queryFor(b model.Binding) (q addressQuery, needed bool) {
	t := s.targets[b]
	if s.isAddressInUse(b) {
		return addressQuery{}, false
	}
	if t.unconfirmedMAC != (macAddr{}) {
		// Ask the host that seemed to answer again, by unicast. The first unicast is a probe. The second is an ordinary
		// request from this host's IP address, because a switch with ARP inspection may drop probes.
		return addressQuery{b, t.unconfirmedMAC, t.unicastsSent%2 == 1}, t.unicastsSent < probeCount-1
	}

	isRegular := s.round < probeCount
	h := t.holder
	if h == nil {
		isSpared := s.limitProbes && t.wasQueried() && s.bindings[s.round%len(s.bindings)] != b
		return addressQuery{Binding: b}, isRegular && !isSpared
	}

	// Until a host answers, each round probes only one of the holder's VIPs as a sample. After an answer, a sample is
	// not enough, because some of the VIPs may have moved or be unbound, and a standby node would take over every VIP
	// that is not found. So probe each VIP at least once, even if that needs an extra round
	// (TestASearchFindsAHolderThatLacksItsFirstVIPs).
	if h.hasReplied {
		return h.queryFor(b, t.wasQueried() && s.round == 1), isRegular || !t.wasQueried()
	}
	isSample := h.bindings[min(s.round, len(h.bindings)-1)] == b
	return h.queryFor(b, s.round == 1), isRegular && isSample && !h.maybeCachedReply
}

func (t *probeTarget) wasQueried() bool { return t.lastQuery.Addr.IsValid() }

// queryFor returns the packet to send for one of the holder's addresses. An ordinary request (from this host's IP
// address) is always a unicast to the holder. A probe (from the unspecified address) is a unicast only if Config.Holder
// was certain which node has the address, and otherwise goes to all hosts.
func (h *expectedHolder) queryFor(b model.Binding, ordinary bool) addressQuery {
	if h.probesAreDropped || ordinary {
		return addressQuery{b, h.mac, true}
	}
	if h.isKnownHolder {
		return addressQuery{Binding: b, unicastMAC: h.mac}
	}
	return addressQuery{Binding: b}
}

func (s *probeSession) isAddressInUse(b model.Binding) bool {
	claim, found := s.foundClaims[b.Addr]
	return found && !claim.Probing
}

// takeDueQuery returns the next question if it is due, and counts it as sent.
func (s *probeSession) takeDueQuery(now time.Time) (q addressQuery, due bool) {
	if s.nextAt.After(now) {
		return addressQuery{}, false
	}

	if len(s.unsentQueries) == 0 {
		s.unsentQueries = s.nextRoundQueries()
	}
	if len(s.unsentQueries) == 0 {
		if s.round < probeCount || s.awaitsConfirmation(now) {
			s.endRound(now)
		}
		return addressQuery{}, false
	}

	q, s.unsentQueries = s.unsentQueries[0], s.unsentQueries[1:]
	// A question to a successor is an extra, and does not replace those to the holder.
	if t := s.targets[q.Binding]; q.unicastMAC == t.unconfirmedMAC || !slices.Contains(t.successors, q.unicastMAC) {
		t.lastQuery = q
		if t.unconfirmedMAC != (macAddr{}) {
			t.unicastsSent++
		}
	}

	if len(s.unsentQueries) == 0 {
		s.endRound(now)
	}
	return q, true
}

func (s *probeSession) endRound(now time.Time) {
	s.round++
	wait := probeInterval
	if s.round >= probeCount {
		wait = probeAnswerWait
	}
	if s.halveWaits {
		wait /= 2
	}
	if s.limitProbes {
		// A failover waits for the search, so make up for a timer that has fired late.
		wait -= min(now.Sub(s.nextAt), wait/4)
	}
	s.nextAt = now.Add(wait)
}

// isFinished reports whether the session has sent all of its packets, and has waited long enough for answers.
func (s *probeSession) isFinished(now time.Time) bool {
	waited := s.round >= probeCount && len(s.unsentQueries) == 0 && !s.nextAt.After(now)
	return waited && len(s.nextRoundQueries()) == 0 && !s.awaitsConfirmation(now)
}

// awaitsConfirmation reports whether the session must keep waiting for a host to confirm an answer. A Wi-Fi access point
// answers broadcasts for a sleeping host at once, but the host answers unicasts only when it wakes up
// (TestASlowHostBehindAProxyKeepsItsAddress). The session does not wait if another of its addresses is free, because
// that would delay the free VIP too (TestAFreeAddressDoesNotWaitForASlowHost).
func (s *probeSession) awaitsConfirmation(now time.Time) bool {
	awaits := false
	for b, t := range s.targets {
		if s.isAddressInUse(b) {
			continue
		}
		if t.confirmDeadline.IsZero() {
			return false
		}
		awaits = awaits || now.Before(t.confirmDeadline)
	}
	return awaits
}

// addUnconfirmedClaims adds the answers that are still awaiting confirmation to the result, marked as Unconfirmed.
func (s *probeSession) addUnconfirmedClaims(now time.Time) {
	for b, t := range s.targets {
		if !s.isAddressInUse(b) && now.Before(t.confirmDeadline) {
			claim := claimKey{binding: b, mac: t.unconfirmedMAC}.toAddressClaim(now)
			claim.Unconfirmed = true
			s.foundClaims[b.Addr] = claim
		}
	}
}

// recordSendError records that a packet could not be sent. Until a host has answered, one packet is sent on behalf of all
// addresses that are expected on the same node, so in that case the error is recorded for all of them.
func (s *probeSession) recordSendError(q addressQuery, err error) {
	s.failures[q.Addr] = err
	if h := s.targets[q.Binding].holder; h != nil && !h.hasReplied {
		for _, b := range h.bindings {
			s.failures[b.Addr] = err
		}
	}
}

func (s *probeSession) finish(err error) {
	if err := cmp.Or(err, s.failures.Err()); err != nil {
		s.err = fmt.Errorf("probe addresses: %w", err)
	}
	close(s.done)
}

// recordClaim records that another host uses or probes an address. A host that uses the address takes precedence over one
// that only probes it.
func (s *probeSession) recordClaim(key claimKey, at time.Time, isForeign bool) {
	t := s.targets[key.binding]
	if t == nil {
		return
	}

	if key.isProbe {
		if !s.isAddressInUse(key.binding) {
			s.foundClaims[key.binding.Addr] = key.toAddressClaim(at)
		}
		return
	}

	if s.needsConfirmation(key) {
		t.unconfirmedMAC = key.mac
		if t.holder != nil {
			t.holder.maybeCachedReply = true
		}
		// Wait for a confirmation only from hosts outside the cluster. Nodes do not sleep, so if a switch answers for a
		// dead node, waiting would only delay the failover.
		if isForeign {
			t.confirmDeadline = cmp.Or(t.confirmDeadline, at.Add(confirmationWait))
		}
		return
	}

	s.foundClaims[key.binding.Addr] = key.toAddressClaim(at)
	if h := t.holder; h != nil {
		h.recordReply(key.mac, t.lastQuery)
	}
}

// recordReply records a trusted answer for one of the holder's addresses. mac is its sender, and to is the last packet that
// was sent for the address.
func (h *expectedHolder) recordReply(mac macAddr, to addressQuery) {
	if !h.hasReplied {
		h.probesAreDropped = to.fromOwnIP && !h.maybeCachedReply && mac == h.mac
	}
	h.hasReplied = true
	h.confirmedAlive = h.confirmedAlive || mac == h.mac
}

// needsConfirmation reports whether an answer needs confirmation by unicast, because a switch may have sent it from a stale cache
// entry.
func (s *probeSession) needsConfirmation(key claimKey) bool {
	t := s.targets[key.binding]
	if t == nil || key.isProbe || t.lastQuery.unicastMAC == key.mac {
		return false
	}
	// An answer with a MAC address other than the holder's shows that the VIP has moved, even if it comes from a
	// switch's ARP cache (TestASearchBelievesASwitchThatNamesASuccessor). An answer with the holder's MAC address
	// proves nothing, because a cache also answers for a dead holder. It counts only after the holder has answered a
	// unicast (TestADeadHolderCostsThreePacketsAndNoWait).
	return t.holder == nil || (key.mac == t.holder.mac && !t.holder.confirmedAlive)
}
