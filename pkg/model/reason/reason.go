// Package reason lists why an address does not answer, and why a node does not serve it. Each reason is
// declared once, with its sentence and its remedy. Speakers, the controller, the plugin of kubectl and
// fairlead-lb take their words from the list, and Judge gives all of them the same verdict.
package reason

import (
	"errors"
	"fmt"
	"strings"
)

// Reason is an entry of the list.
type Reason struct {
	// Code is the reason of conditions and events. Several entries may have one code.
	Code string
	// Effect follows the address in a verdict, as in "192.0.2.1 does not answer".
	Effect string
	// Sentence and Remedy are formats, and share the arguments of For.
	Sentence, Remedy string
}

// Finding is a reason with its details. The zero Finding means that nothing was found.
type Finding struct {
	Reason           *Reason
	Sentence, Remedy string
}

// For fills in the details.
func (r *Reason) For(details ...any) Finding {
	found := Finding{r, r.Sentence, r.Remedy}
	if len(details) > 0 {
		const between = "\x00\x00"
		text := fmt.Sprintf(r.Sentence+between+r.Remedy, details...)
		at := strings.LastIndex(text, between)
		found.Sentence, found.Remedy = text[:at], text[at+len(between):]
	}
	return found
}

// As returns a finding whose text comes from elsewhere, and has its remedy: from the kernel, a
// heartbeat or a condition.
func (r *Reason) As(text string) Finding { return Finding{Reason: r, Sentence: text} }

// Found reports whether the finding has a reason.
func (f Finding) Found() bool { return f.Reason != nil }

// String returns the sentence and the remedy.
func (f Finding) String() string {
	if f.Remedy == "" {
		return f.Sentence
	}
	return f.Sentence + ": " + f.Remedy
}

// Err returns the finding as an error, or nil if nothing was found.
func (f Finding) Err() error {
	if !f.Found() {
		return nil
	}
	return &Error{f}
}

// Error is a Finding as an error.
type Error struct{ Finding }

func (e *Error) Error() string { return e.String() }

// Is reports whether an error, or one that it wraps, has this reason.
func (r *Reason) Is(err error) bool {
	found, ok := errors.AsType[*Error](err)
	return ok && found.Reason == r
}

// About returns the verdict on an address: the effect, the sentence and the remedy.
func (f Finding) About(address string) string {
	return fmt.Sprintf("%s %s: %s", address, f.Reason.Effect, f)
}

// ForHosts adapts a text about nodes, pools and BGPPeers to the hosts and the file of fairlead-lb.
var ForHosts = strings.NewReplacer(addRelay, addRelayOnHosts, lookAtRelay, "see systemctl status fairlead-relay",
	"connections: node ", "connections: host ", "no node ", "no host ", " of node ", " of host ", "the nodes", "the hosts",
	"seen on node", "seen on host", "; kubectl fairlead test ", "; fairlead-lb test ",
	"the node ", "the host ", "BGPPeer ", "", ", or limit them by spec.nodeSelector", "",
	" (kubectl fairlead router-config)", "", excludeFromPool, "use another address for the VIP").Replace
