package keepalived

import (
	"maps"
	"slices"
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

// differs names a row of the table "Differences" in docs/reference/keepalived.md that concerns the files.
func (c *converter) differs(row string) { c.differences = appendNew(c.differences, row) }
