package connectivity

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const stepOwnDrops = "own rules"

// OwnDrop summarizes the attempts of one sender to reach a port of the VIP, which Fairlead's own rules have dropped.
type OwnDrop struct {
	Client   netip.Addr     `json:"client"`
	Port     int32          `json:"port"`
	Protocol model.Protocol `json:"protocol"`
	// Closed is true if the VIP does not have the port. Otherwise the sender is outside the port's source ranges.
	Closed  bool `json:"closed,omitempty"`
	Packets int  `json:"packets"`
	// Retried is true if the sender tried again after a pause, as clients do and most scanners do not.
	Retried bool `json:"retried,omitempty"`
}

func (d OwnDrop) isFor(f *v1alpha1.Frontend) bool {
	return f != nil && d.Port >= f.Port && d.Port <= max(f.Port, f.EndPort)
}

func (d OwnDrop) matches(f *v1alpha1.Frontend) bool {
	return d.isFor(f) && d.Protocol == model.Protocol(f.Protocol)
}

func (d OwnDrop) portName() string { return fmt.Sprintf("%d/%s", d.Port, d.Protocol) }

// ownDrops finds the senders that a closed port or the source ranges of a tested port keep out, and returns the most
// persistent ones.
func (v *vipProbe) ownDrops(traced []model.TraceEvent) (drops []OwnDrop) {
	all, _ := Question{}.Frontends(v.vip)
	packets := slices.DeleteFunc(slices.Clone(traced), func(e model.TraceEvent) bool { return e.Rule.Own == "" || !e.First || e.To.Addr() != v.addr })
	for _, same := range model.GroupBy(packets, func(e model.TraceEvent) string { return fmt.Sprint(e.From.Addr(), e.To, e.Proto) }) {
		d := OwnDrop{Client: same[0].From.Addr(), Port: int32(same[0].To.Port()), Protocol: same[0].Proto, Packets: len(same)}
		d.Closed = !slices.ContainsFunc(all, d.matches)
		d.Retried = same[len(same)-1].At.Sub(same[0].At) > time.Second/2
		excludes := func(f *v1alpha1.Frontend) bool {
			return d.matches(f) && !rangesAdmit(sourceRangesOf(v.addr, f), d.Client)
		}
		if d.Closed || slices.ContainsFunc(v.frontends, excludes) {
			drops = append(drops, d)
		}
	}
	slices.SortStableFunc(drops, func(a, b OwnDrop) int { return cmp.Compare(b.Packets, a.Packets) })
	return drops[:min(len(drops), maxDroppedClients)]
}

// whyRangesDropCaller returns a finding if none of this machine's packets arrived with its own address, while the source
// ranges dropped about as many from another address. A scanner sends too few packets to be mistaken for this machine.
func (j *judge) whyRangesDropCaller() reason.Finding {
	if j.call.reached() || j.hasArrived(j.call.From) || j.callerHasVIP() {
		return reason.Finding{}
	}
	for _, node := range slices.Sorted(maps.Keys(j.vipByNode)) {
		for _, d := range j.vipByNode[node].OwnDrops {
			resemblesCaller := d.matches(j.frontend) && d.Retried && 2*d.Packets >= j.call.Tried
			if resemblesCaller && d.Client != j.call.From && !j.isNodeAddress(d.Client) {
				return reason.OutsideRangesByNAT.For(node, d.Client, d.portName(), j.call.From)
			}
		}
	}
	return reason.Finding{}
}

// ownDropSteps names a few senders whose packets Fairlead drops, with the setting that would allow them. That is normal
// on a public address, so a step is a warning only if the sender keeps trying the number of the tested port.
func (j *judge) ownDropSteps() (steps []Step) {
	var others []Step
	named := map[reason.Finding]bool{}
	for _, node := range slices.Sorted(maps.Keys(j.vipByNode)) {
		for _, d := range j.vipByNode[node].OwnDrops {
			found := reason.ClientOutsideRanges.For(node, d.Client, d.portName())
			if d.Closed {
				found = j.whyClosed(node, d)
			}

			switch {
			case named[found], j.isNodeAddress(d.Client), !d.isFor(j.frontend) && slices.ContainsFunc(j.Frontends, d.isFor):
			case !d.Closed && (!d.matches(j.frontend) || j.mayBeCaller(d.Client)):
				// Another port's path reports the drop, or the step of this machine does.
			case d.Retried && d.isFor(j.frontend):
				s := j.newStep(stepOwnDrops, Warning, "%s: packets from %s to port %s are dropped", node, d.Client, d.portName())
				steps = append(steps, s.because(found))
			default:
				others = append(others, j.newStep(stepOwnDrops, Note, "%s", found.In(j.Wording)))
			}
			named[found] = true
		}
	}

	steps = append(steps, others...)
	return steps[:min(len(steps), maxListed)]
}

// mayBeCaller reports whether a client that the source ranges dropped may be this machine, directly or behind NAT.
func (j *judge) mayBeCaller(client netip.Addr) bool {
	return client == j.call.From || (j.fails(j.call) && j.whyRangesDropCaller().Found())
}

// whyClosed explains the drop of packets to a port that the VIP does not have.
func (j *judge) whyClosed(node string, d OwnDrop) reason.Finding {
	if service, port := findNodePort(j.Services, j.VIP, d.Port, string(d.Protocol)); service != "" {
		return reason.NodePortAtVIP.For(node, d.Client, d.portName(), service, port)
	}
	return reason.NoSuchPort.For(node, d.Client, d.portName())
}

// findNodePort returns the Service of a VIP that has a nodePort, and the port to which that belongs. service is "" if
// there is none. An empty protocol matches any. kubectl prints both numbers, as in 80:31660/TCP, so users confuse them.
func findNodePort(services map[string]Service, vip *v1alpha1.VIP, nodePort int32, protocol string) (service string, port int32) {
	for i := range vip.Spec.Frontends {
		f := &vip.Spec.Frontends[i]
		object := services[ServiceOf(f)].Object
		otherProtocol := protocol != "" && !strings.EqualFold(protocol, string(f.Protocol))
		if object == nil || otherProtocol {
			continue
		}
		belongs := func(p corev1.ServicePort) bool {
			return p.NodePort == nodePort && p.Port == f.Port && p.Protocol == f.Protocol
		}
		if slices.ContainsFunc(object.Spec.Ports, belongs) {
			return ServiceOf(f), f.Port
		}
	}
	return "", 0
}
