package sysctl

import (
	"fmt"
	"strconv"
	"strings"
)

// openStates are the conntrack TCP states in which a connection is still open, each with the number of seconds that its
// timeout must exceed. The rules in nftables/rules/port-reuse.nft recognize a closed connection by its short conntrack
// timeout. If one of these timeouts were too short, the rules would mistake open connections for closed ones.
var openStates = []struct {
	name    string
	seconds int
}{{"established", 120}, {"unacknowledged", 120}, {"max_retrans", 120}, {"close_wait", 120}, {"fin_wait", 30}}

// ShortTimeouts lists the timeouts of conntrack that make an open connection look closed, each with the value it needs.
func (s *Sysctls) ShortTimeouts() (short []string) {
	for _, state := range openStates {
		path := "netfilter/nf_conntrack_tcp_timeout_" + state.name
		text, _ := s.read(path) // the error is ignored, because Apply reports a kernel without conntrack
		if path == halfClosed.path && text == halfClosedDefault {
			continue // Apply will raise this timeout
		}
		if seconds, err := strconv.Atoi(text); err == nil && seconds <= state.seconds {
			short = append(short, fmt.Sprintf("%s above %d", sysctlName(path), state.seconds))
		}
	}
	return short
}

// StrictConntrack reports whether conntrack follows a TCP connection only if it has seen the SYN. Fairlead leaves that
// setting alone, because firewalls such as SYNPROXY depend on it.
func (s *Sysctls) StrictConntrack() bool {
	text, _ := s.read("netfilter/nf_conntrack_tcp_loose") // the error is ignored, because Apply reports a kernel without conntrack
	return text == "0"
}

// SurveyTimeouts returns a note if ShortTimeouts finds conntrack timeouts that are too short.
func (s *Sysctls) SurveyTimeouts() []Finding {
	short := s.ShortTimeouts()
	if len(short) == 0 {
		return nil
	}
	return []Finding{{
		What: "conntrack timeouts", State: Note, Why: "to recognize closed connections",
		Detail: "the conntrack timeouts for closed connections are too short, so a client that reuses a source port within two minutes is sent " +
			"to the same backend again",
		Remedy: "set " + strings.Join(short, ", and "),
	}}
}
