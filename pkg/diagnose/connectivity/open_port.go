package connectivity

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// An open port is a port without a frontend, on a VIP whose ports are all open. A program on the holder answers it.
// Unless the user names the port, the test can only guess that clients need it: the owner may hide it on purpose. So
// such a port counts as broken only if two signs agree, or a remedy would expose it for nothing.

// portOrigin says why an open port is tested.
type portOrigin int

const (
	fromUser      portOrigin = iota + 1
	fromHostCheck            // a host check uses the port, and this host listens on it at the VIP
	fromListener             // only one of these is true
)

const (
	stepServer = "server"
	// maxRefusedPorts limits the connections with which a node confirms that ports refuse their clients.
	maxRefusedPorts = 4
	// refusalTimeout limits such a connection. It does not leave the node, so a refusal comes at once.
	refusalTimeout = 100 * time.Millisecond
)

// RefusedPort is an open TCP port to which a client keeps connecting in vain.
type RefusedPort struct {
	Port      uint16     `json:"port"`
	Client    netip.Addr `json:"client"`
	Listeners *Listeners `json:"listeners,omitempty"`
}

func (p Port) frontend() *v1alpha1.Frontend {
	return &v1alpha1.Frontend{Port: int32(p.Number), Protocol: corev1.Protocol(p.Protocol)}
}

// openPortsByVIP returns the value of Question.OpenPorts.
func openPortsByVIP(targets []*Target) map[string][]Port {
	ports := map[string][]Port{}
	for _, way := range targets {
		for _, f := range way.Frontends {
			if way.OpenPorts[f] != 0 {
				ports[way.VIP.Name] = append(ports[way.VIP.Name], Port{uint16(f.Port), model.Protocol(f.Protocol)})
			}
		}
	}
	return ports
}

// openPortsOf returns a frontend for each port of a VIP in OpenPorts that really is an open port.
func (q Question) openPortsOf(vip *v1alpha1.VIP) []*v1alpha1.Frontend {
	if !vipinfo.HasAllPortsOpen(vip) {
		return nil
	}
	all, _ := Question{}.Frontends(vip)
	return slices.DeleteFunc(model.Map(q.OpenPorts[vip.Name], Port.frontend), func(f *v1alpha1.Frontend) bool {
		return slices.ContainsFunc(all, f.Overlaps)
	})
}

// listenersOn returns the value of PortFindings.Listeners.
func (v *vipProbe) listenersOn(port uint16) *Listeners {
	all, err := v.listeners()
	if err != nil {
		return nil
	}
	found := slices.Concat(Listeners(all).on(Port{port, model.TCP}), Listeners(all).on(Port{port, model.UDP}))
	return new(append(Listeners{}, found...)) // not nil, which JSON would turn into a nil pointer
}

// refusedPorts finds the ports of a VIP without frontends that a client keeps trying, although nothing accepts its
// connections. Only the clients show the port of a server that has stopped.
func (v *vipProbe) refusedPorts(ctx context.Context, traced []model.TraceEvent) (refused []RefusedPort) {
	if !v.found.Serves || !reason.OnlyOpensPorts(v.vip) {
		return nil
	}

	syns := slices.DeleteFunc(slices.Clone(traced), func(e model.TraceEvent) bool {
		return !e.First || e.To.Addr() != v.addr || slices.Contains(v.question.Traced, e.From.Addr())
	})
	tried := map[netip.AddrPort]bool{}
	for _, same := range model.GroupBy(syns, func(e model.TraceEvent) string { return fmt.Sprint(e.From.Addr(), e.To) }) {
		port := same[0].To
		if len(tried) == maxRefusedPorts || tried[port] || !isPersistentClient(same) {
			continue
		}
		listeners := v.listenersOn(port.Port())
		if listeners == nil || listeners.serves(v.addr, Port{port.Port(), model.TCP}) {
			continue
		}

		// A port without a listener can still work, through a host port or another DNAT rule.
		tried[port] = true
		target := model.Target{Addr: port, Check: model.Check{Type: model.CheckTCP, Timeout: refusalTimeout}}
		if v.connector.attempt(ctx, target, 0).outcome == Refused {
			refused = append(refused, RefusedPort{Port: port.Port(), Client: same[0].From.Addr(), Listeners: listeners})
		}
	}
	return refused
}

// isPersistentClient reports whether the SYNs of one sender to one port pass the firewall, and come from a new
// connection after a pause. Most scanners try a port once.
func isPersistentClient(syns []model.TraceEvent) bool {
	if slices.ContainsFunc(syns, func(e model.TraceEvent) bool { return e.Stage == model.StageDropped }) {
		return false
	}
	first, last := syns[0], syns[len(syns)-1]
	return first.From != last.From && last.At.Sub(first.At) > time.Second/2
}

// serves reports whether one of the listeners may get the packets for a port of a VIP.
func (l Listeners) serves(vip netip.Addr, port Port) bool {
	return slices.ContainsFunc(l.on(port), func(listener model.Listener) bool { return listensAt(listener, vip) })
}

// openPortPaths returns a path for each open port of a target.
func openPortPaths(facts *Facts, way *Target) (paths []Path) {
	for i, f := range way.Frontends {
		j := newJudge(facts, way, f)
		if way.Calls != nil {
			j.call = way.Calls[i]
		}
		paths = append(paths, j.openPortPath())
	}
	return paths
}

func (j *judge) openPortPath() Path {
	// The announcement does not depend on the port.
	ofAddress := newJudge(j.Facts, j.Target, nil)
	ofAddress.call = j.call
	path := ofAddress.path()
	path.Port = j.frontend.Port
	path.Protocol = string(j.frontend.Protocol)
	path.origin = j.OpenPorts[j.frontend]

	firewall := j.firewallSteps(false)
	if anyBroken(firewall) {
		// A port that is closed for all clients needs no warning about each of them, which would always advise to open it.
		firewall = slices.DeleteFunc(firewall, func(s Step) bool { return s.State == Warning })
	}
	later := slices.Concat(j.conntrackSteps(), firewall, j.gatewaySteps(), j.returnRouteSteps(), j.nextHolderSteps())
	caller := j.openPortCallerStep(anyBroken(path.Steps) || anyBroken(later))
	path.works = caller.State == OK && !anyBroken(later)
	if path.origin != fromUser {
		caller = j.weighGuess(caller)
		for i, s := range later {
			if s.Name == stepFirewall {
				later[i] = j.weighGuess(s)
			}
		}
	}
	path.Steps = slices.Concat([]Step{caller}, path.Steps, later)

	if caller.State == Untried && path.origin == fromUser {
		path.unknown = true
	}
	path.hadClient = j.call.Outcome != NotTried
	path.allAnswered = j.call.Outcome == Answered && !j.callerHasVIP()
	if path.origin != fromListener {
		path.needsSecondRound = path.needsSecondRound || j.needsSecondRound(path.Steps)
	}
	path.depth = j.probeDepth()
	path.otherClients = j.otherClients()
	return path
}

// openPortCallerStep judges this machine's connections to an open port. explained is true if another step is Broken.
func (j *judge) openPortCallerStep(explained bool) Step {
	s := j.newStep(stepCaller, OK, "from %s: %s", j.call.From, j.call)

	switch {
	case j.call.Reply == NoDatagram:
		return j.newStep(stepCaller, Untried, "%s. A UDP server that listens on all addresses may also reply from the {node}'s own address, "+
			"which clients ignore. In that case, bind it to the VIP", j.call.Detail)
	case j.call.Outcome == NotTried:
		return j.newStep(stepCaller, Untried, "%s", j.call.Detail)
	case j.passes(j.call) && explained && j.callerHasVIP():
		return j.newStep(stepCaller, Untried, callerBypassesFault)
	case j.passes(j.call):
	case explained:
		s.State = Failed
	case !j.callerFails():
		s.State = Untried
	case j.call.Outcome == Refused:
		s.State = Broken
		s = s.because(j.whyOpenPortRefuses())
	default:
		s.State = Broken
		s = s.because(reason.OpenPortFails.For(j.frontend.Port))
	}
	return s
}

// whyOpenPortRefuses explains a refused connection by the listening sockets of a node that serves the VIP.
func (j *judge) whyOpenPortRefuses() reason.Finding {
	if len(j.serving) == 0 {
		return reason.OpenPortRefuses.For(j.frontend.Port)
	}
	node := j.serving[0]
	return j.ports[node].Listeners.whyRefused(node, keyOf(j.addr, j.frontend))
}

// whyRefused explains why a node with these listeners refuses connections to an open port. The receiver may be nil.
func (l *Listeners) whyRefused(node string, to model.Frontend) reason.Finding {
	port := Port{to.Port, to.Proto}
	name := portOf(port.frontend())
	switch {
	case l == nil, l.serves(to.Addr, port):
		return reason.OpenPortRefuses.For(to.Port)
	case len(l.on(port)) > 0:
		addresses := model.Map(l.on(port), func(listener model.Listener) string { return listener.Addr.String() })
		return reason.OpenPortBoundElsewhere.For(node, name, listNames(addresses), to.Addr)
	case l.protocolOf(to.Port) == model.UDP:
		return reason.OpenPortIsUDP.For(node, to.Port, netip.AddrPortFrom(to.Addr, to.Port))
	}
	return reason.OpenPortHasNoServer.For(node, name)
}

// weighGuess lowers the state of a Broken step of a port that the user has not named, unless clients evidently need
// that port.
func (j *judge) weighGuess(s Step) Step {
	if s.State != Broken {
		return s
	}

	isChecked := j.OpenPorts[j.frontend] == fromHostCheck
	isTried := len(j.flows(func(p nodeFlow) bool { return p.isForeignDrop() && p.Retransmitted && p.Client != j.call.From })) > 0
	// A standby cannot read the holder's firewall, but its own one shows which ports the hosts hide.
	isHidden := s.Name == stepFirewall || j.isClosed(j.frontend)
	switch {
	case isChecked && (isTried || !isHidden):
		return s
	case (isChecked || isTried) && !j.hasOtherOpenPort():
		return s
	case isHidden && !isTried:
		return j.newStep(s.Name, Note, "%s. That is normal if clients should not reach this port. Otherwise run: fairlead-lb test %s", s.Seen,
			netip.AddrPortFrom(j.addr, uint16(j.frontend.Port)).String()+"/"+string(j.frontend.Protocol))
	}

	s.State = Warning
	if isHidden {
		s.Remedy = "only if clients should reach this port, " + s.Remedy
	}
	return s
}

// isClosed reports whether the firewall of a queried node drops all clients of a port.
func (j *judge) isClosed(f *v1alpha1.Frontend) bool {
	for _, saw := range j.vipByNode {
		if cmp.Or(saw.Ports[portOf(f)], &PortFindings{}).Firewall.dropsAll(sampleClients(j.addr, f)) {
			return true
		}
	}
	return false
}

// hasOtherOpenPort reports whether the firewall lets clients reach another server with the same protocol, which may be
// the one that they use.
func (j *judge) hasOtherOpenPort() bool {
	return slices.ContainsFunc(j.Listeners.PortsAt(j.addr), func(port Port) bool {
		other := port.frontend()
		return other.Protocol == j.frontend.Protocol && other.Port != j.frontend.Port && !j.isClosed(other)
	})
}

// refusedPortPaths returns a path for each port in VIPFindings.RefusedPorts, unless tested already has a Broken one. The
// client may be a scanner, so the step is only a warning if the VIP evidently serves its purpose.
func refusedPortPaths(facts *Facts, way *Target, tested []Path) (paths []Path) {
	state := Broken
	if slices.ContainsFunc(tested, func(p Path) bool { return p.works && (p.origin != fromListener || len(p.otherClients) > 0) }) {
		state = Warning
	}

	j := newJudge(facts, way, nil)
	isNamed := len(tested) > 0 && tested[0].origin == fromUser
	for _, node := range j.serving {
		for _, refused := range j.vipByNode[node].RefusedPorts {
			isReported := func(p Path) bool { return p.Port == int32(refused.Port) && p.firstBroken() != nil }
			if isNamed || slices.ContainsFunc(tested, isReported) {
				continue
			}
			s := j.newStep(stepServer, state, "%s: connections from %s are refused", node, refused.Client).
				because(refused.Listeners.whyRefused(node, model.Frontend{Addr: j.addr, Port: refused.Port, Proto: model.TCP}))
			paths = append(paths, Path{Address: way.VIP.Spec.Address, Port: int32(refused.Port), Protocol: string(model.TCP), Steps: []Step{s}})
		}
	}
	return paths
}

// describeUntested returns the summary for a VIP of which no port that clients need is known to work, or "".
func describeUntested(way *Target, paths []Path, wording reason.Wording) string {
	hasFrontends := len(way.Frontends) > len(way.OpenPorts)
	if hasFrontends || slices.ContainsFunc(paths, func(p Path) bool { return p.works && p.origin != fromListener }) {
		return ""
	}

	addr := addressOf(way.VIP)
	if !vipinfo.HasAllPortsOpen(way.VIP) {
		return fmt.Sprintf("No port was tested, because %s has none.", addr)
	}
	subject := addr.String()
	if addr.Is6() {
		subject = "[" + subject + "]"
	}
	hint := wording.Sprintf(" To test the port that clients use, run \"{kubectl fairlead|fairlead-lb} test %s:PORT\".", subject)

	working := slices.DeleteFunc(slices.Clone(paths), func(p Path) bool { return !p.works })
	switch {
	case len(working) > 0:
		return fmt.Sprintf("%s responds on %s, but clients may need another port.", addr, portsOf(working)) + hint
	case slices.ContainsFunc(paths, func(p Path) bool { return p.hadClient }):
		return fmt.Sprintf("No port of %s is known to work.", addr) + hint
	}
	return fmt.Sprintf("No port of %s was tested.", addr) + hint
}
