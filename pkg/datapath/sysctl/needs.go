package sysctl

import (
	"fmt"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/version"
)

// HasIPVSConntrack reports whether net.ipv4.vs.conntrack is on, or will be after Apply. It may be on although this
// program does not need it, because a speaker on the same host may have set it.
func (s *Sysctls) HasIPVSConntrack() bool {
	// The error is ignored. The read fails if the module ip_vs is not loaded yet, and the sysctl will then be off once
	// the module is loaded.
	value, _ := s.read(ipvsConntrack.path)
	return value == ipvsConntrack.value || s.isNeeded(ipvsConntrack)
}

// HasLooseConntrack reports whether conntrack treats a TCP packet of an unknown connection as NEW even if it is not a
// SYN. That is the kernel's default.
func (s *Sysctls) HasLooseConntrack() bool {
	// The error is ignored. The read fails if the module nf_conntrack is not loaded yet, and the sysctl will then be on
	// once the module is loaded.
	value, _ := s.read("netfilter/nf_conntrack_tcp_loose")
	return value != "0"
}

// LimitTo makes later calls set only the sysctls of the features in needs. It does not restore the other sysctls,
// because pods, containers or a speaker may depend on them by now.
func (s *Sysctls) LimitTo(needs model.Needs) { s.requiredFeatures = &needs }

func (s *Sysctls) isNeeded(want setting) bool {
	switch {
	case s.NoIPVS && want.missingFileCause == noIPVS:
		return false
	case s.requiredFeatures == nil:
		return true
	case want == ipvsConntrack:
		return s.requiredFeatures.IPVSConntrack
	case want == forwarding4:
		return s.requiredFeatures.Forward4
	case want == forwarding6:
		return s.requiredFeatures.Forward6
	}
	return s.requiredFeatures.IPVS
}

// SurveyRouting returns a note for each IP family in which Fairlead will turn on forwarding, or has done so. Its
// rules then drop what the host would route, which an administrator who wants a router must know.
func (s *Sysctls) SurveyRouting() (findings []Finding) {
	changes, _ := s.readChangeLog() // Apply reports a damaged record
	for _, want := range []setting{forwarding4, forwarding6} {
		value, err := s.read(want.path)
		isOn := value == want.value
		_, wasOff := changes[want.path]

		name := sysctlName(want.path)
		finding := Finding{What: "routing", State: Note, Why: "other machines must not be able to use this host as a router by accident"}
		switch {
		case err != nil, isOn && !wasOff, s.readFiles().makeRouter(want.path):
			continue
		case s.isNeeded(want):
			finding.Detail = fmt.Sprintf("forwarding mode Masquerade needs %s=1. Fairlead turns it on, and drops the packets that this host "+
				"would route between its networks", name)
			finding.Remedy = fmt.Sprintf("if this host is meant to be a router, set %s=1 in a file in /etc/sysctl.d ", name) +
				version.LinkDocs("(docs/tasks/standalone.md#what-changes-on-a-host)")
		case isOn:
			finding.Detail = fmt.Sprintf("Fairlead has set %s=1, but no VIP needs it any longer", name)
			finding.Remedy = fmt.Sprintf("run sysctl -w %s=0, unless pods, containers or other machines need this host as a router", name)
		default:
			continue
		}
		findings = append(findings, finding)
	}
	return findings
}
