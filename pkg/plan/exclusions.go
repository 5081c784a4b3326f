package plan

import (
	"maps"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Causes says why nodes are not candidates, with the remedies. Nodes with the same reason share a sentence, and the likeliest
// cause of an outage comes first.
func (c Candidacy) Causes() reason.Finding {
	nodes := map[reason.Finding][]string{}
	var causes []reason.Finding
	for _, name := range slices.Sorted(maps.Keys(c.Excluded)) {
		found := c.Excluded[name]
		if nodes[found] == nil {
			causes = append(causes, found)
		}
		nodes[found] = append(nodes[found], name)
	}
	if len(causes) == 0 {
		return reason.NoNodes.For()
	}
	slices.SortStableFunc(causes, func(a, b reason.Finding) int { return reasonSortOrder(a) - reasonSortOrder(b) })
	return reason.Join(model.Map(causes, func(found reason.Finding) reason.Finding {
		switch names := nodes[found]; {
		case found.Reason == reason.OutsideSubnets || found.Reason == reason.MappedOutsideSubnets: // it concerns all nodes
			return found
		case len(names) == 1:
			return reason.OnNode.For(names[0], found)
		default:
			return reason.OnNodes.For(joinTruncated(names, ", "), found)
		}
	}), ". ", maxListedItems)
}

// String returns the text of Causes.
func (c Candidacy) String() string { return c.Causes().String() }

// reasonSortOrder orders the reasons of nodes. Labels mostly exclude a node on purpose, and some nodes are meant to have no speaker.
func reasonSortOrder(found reason.Finding) int {
	switch found.Reason {
	case reason.Excluded, reason.Unselected:
		return 2
	case reason.NoSpeaker:
		return 1
	}
	return 0
}
