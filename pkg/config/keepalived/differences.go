package keepalived

import (
	"maps"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// noteDifferences records the ways in which fairlead-lb behaves differently from keepalived for a VIP, even though all
// of its settings were converted.
func (c *converter) noteDifferences(vip *lbVIP) {
	if priorities := slices.Sorted(maps.Values(vip.Priorities)); len(slices.Compact(priorities)) < len(vip.Priorities) {
		c.differs("equal priorities")
	}
	for _, check := range vip.HostChecks {
		if check.Weight != 0 && vip.Preempt {
			c.differs("weight")
		}
		if check.from.keyword == "script" {
			c.differs("script")
		}
	}
	if len(vip.Notify) > 0 {
		c.differs("notify")
	}
}

// adviseFailoverTimeout recommends the failoverTimeout that matches a non-default advert_int. The conversion does not
// set it, because advert_int applies to one instance and failoverTimeout to all VIPs.
func (c *converter) adviseFailoverTimeout(advert *statement, silentSeconds float64) {
	silence := time.Duration(silentSeconds * float64(time.Second)).Round(time.Millisecond)
	nearest := min(max(silence, lbyaml.MinFailoverTimeout), lbyaml.MaxFailoverTimeout)
	c.advice.add(advert, "keepalived waits at least %v before a failover, but fairlead-lb waits %v. "+
		"For the closest match, add \"failoverTimeout: %v\" to lb.yaml", silence, lbyaml.DefaultFailoverTimeout, nearest)
}

// differs records that a row of the table "Differences" in docs/reference/keepalived.md applies to the converted files.
func (c *converter) differs(row string) { c.differences = appendNew(c.differences, row) }
