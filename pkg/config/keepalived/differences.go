package keepalived

import (
	"maps"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// noteDifferences names what fairlead-lb does differently although all settings of an instance are converted.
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

// adviseFailoverTimeout names the setting that replaces an advert_int which somebody has chosen. It is only advice, because
// lb.yaml has one timeout for all VIPs.
func (c *converter) adviseFailoverTimeout(advert *statement, silentSeconds float64) {
	silence := time.Duration(silentSeconds * float64(time.Second)).Round(time.Millisecond)
	nearest := min(max(silence, lbyaml.MinFailoverTimeout), lbyaml.MaxFailoverTimeout)
	c.advice.add(advert, "keepalived waits at least %v before a failover, but fairlead-lb waits %v. "+
		"For the closest match, add \"failoverTimeout: %v\" to lb.yaml", silence, lbyaml.DefaultFailoverTimeout, nearest)
}

// differs names a row of the table "Differences" in docs/reference/keepalived.md that concerns the files.
func (c *converter) differs(row string) { c.differences = appendNew(c.differences, row) }
