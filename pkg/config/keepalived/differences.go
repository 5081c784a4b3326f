package keepalived

import (
	"maps"
	"slices"
)

// noteDifferences names what fairlead-lb does differently although all settings of an instance are converted. Each note has
// a row in the table "Differences" of docs/reference/keepalived.md.
func (c *converter) noteDifferences(vip *lbVIP, instance *statement) {
	c.notes.add(instance, "a host takes a free VIP a second after its start, and replaces a holder after half a second of silence, "+
		"whatever advert_int says. For a longer silence set failoverTimeout")
	c.notes.add(instance, "the last host keeps the VIP for 30 s after fairlead-lb has stopped, and is MASTER again after a restart. "+
		"fairlead-lb cleanup removes the VIP at once")
	if len(vip.Hosts) > 1 {
		c.notes.add(instance, "the hosts need different host names, or they ignore each other. fairlead-lb status reports that")
	}
	if priorities := slices.Sorted(maps.Values(vip.Priorities)); len(slices.Compact(priorities)) < len(vip.Priorities) {
		c.notes.add(instance, "the order of hosts decides between equal priorities, and no longer the higher address")
	}
	for _, check := range vip.HostChecks {
		if check.Weight != 0 && vip.Preempt {
			c.notes.add(check.from, "its weight moves the VIP after preemptDelaySeconds, which is rounded up from keepalived's time")
		}
		if check.from.keyword == "script" {
			c.notes.add(check.from, "the check fails if it cannot start or others may write it, and stopping keepalived moves no VIP. "+
				"fairlead-lb check finds such scripts")
			c.notes.addAt(check.from.place, aboutProcesses)
		}
	}
	for _, notify := range vip.Notify {
		c.notes.addAt(notify.from.place, "a slow notify command delays the next state of its host by up to 3.6 s, "+
			"MASTER on the next holder by 2 s, and a stop by 10 s")
		c.notes.addAt(notify.from.place, aboutProcesses)
	}
}

const aboutProcesses = "a script's environment has only PATH, HOME and USER, and what it starts without systemctl ends with the unit"
