package plan

import "github.com/fairlead/fairlead/pkg/model/reason"

// IsOnlyCandidate reports whether a node is the only candidate, and no other node would become one if it died.
func (c *Candidacy) IsOnlyCandidate(node string) bool {
	if len(c.Nodes) != 1 || c.Nodes[0] != node || len(c.cordonedBackupNodes) > 0 {
		return false
	}
	for other, found := range c.Excluded {
		if other != node && !isUnconditionalExclusion(found) {
			return false
		}
	}
	return true
}

// isUnconditionalExclusion reports whether a reason excludes a node even if no other candidate is left. A cordon, for example, does not.
func isUnconditionalExclusion(found reason.Finding) bool {
	switch found.Reason {
	case reason.NoSpeaker, reason.NoPodThere, reason.Unselected, reason.UnselectedByVIP, reason.BadVIPSelector, reason.Unfit:
		return true
	}
	return found.Code() == reason.Misplaced.Code || found == reason.Excluded.For(labelExcludeFromLoadBalancers)
}
