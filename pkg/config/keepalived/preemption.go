package keepalived

import (
	"cmp"
	"slices"
)

// readPreemption reads nopreempt and preempt_delay. keepalived ignores both in an instance that starts as MASTER. In
// strict mode or with AH authentication, only the address owner (priority 255) can start as MASTER.
func (f *config) readPreemption(instance *statement, g *group) {
	const ignored = "this setting is not converted, because keepalived ignores it in an instance with state MASTER or priority 255"
	strict := f.isStrict(instance)
	startsAsMaster := g.master && !strict && !f.usesAH(instance, g)
	alwaysPreempts := startsAsMaster || g.priority == ownerPriority

	if s := instance.take("preempt"); s != nil && s.keyword == "nopreempt" {
		g.preempt = alwaysPreempts
		if alwaysPreempts {
			g.ignoresNopreempt = true
			f.noteHarmless("nopreempt with state MASTER")
		}
	}

	switch {
	case g.preemptDelay == 0:
	case alwaysPreempts:
		f.notes.add(instance.take("preempt_delay"), ignored)
		g.preemptDelay = 0
	case strict:
		f.notes.add(instance.take("preempt_delay"), "preempt_delay is not converted, because keepalived ignores it in strict mode (vrrp_strict)")
		g.preemptDelay = 0
	case !g.preempt:
		f.notes.add(instance.take("preempt_delay"), "this setting is not converted, because keepalived ignores it with nopreempt")
		g.preemptDelay = 0
	}
}

// isStrict reports whether an instance is in strict mode. Its own setting overrides the global one.
func (f *config) isStrict(instance *statement) bool {
	if own := instance.peek("strict_mode"); own != nil {
		return own.takeSwitch()
	}
	return f.global("vrrp_strict") != nil
}

// usesAH reports whether AH authentication is in effect for an instance. That requires a password, IPv4 and VRRP
// version 2.
func (f *config) usesAH(instance *statement, g *group) bool {
	auth := instance.peek("authentication")
	if auth == nil || auth.peek("auth_type").takeValue(0) != "AH" || !auth.has("auth_pass") {
		return false
	}
	version := cmp.Or(instance.peek("version"), f.global("vrrp_version")).takeValue(0)
	return version != "3" && slices.ContainsFunc(g.addresses, func(a address) bool { return a.Addr().Is4() })
}
