package healthcheck

import (
	"maps"

	"github.com/fairlead/fairlead/pkg/model"
)

// downSet is a set of targets. It is copied only if it changes after a caller received it. The zero
// value is an empty set.
type downSet struct {
	targets map[model.Target]bool
	shared  bool
}

// share returns the set and marks it as shared.
func (d *downSet) share() map[model.Target]bool {
	d.shared = true
	return d.targets
}

func (d *downSet) set(target model.Target, down bool) {
	if d.targets[target] == down {
		return
	}
	if d.shared || d.targets == nil {
		d.targets = maps.Clone(d.targets)
		d.shared = false
	}
	if d.targets == nil {
		d.targets = map[model.Target]bool{}
	}
	if down {
		d.targets[target] = true
	} else {
		delete(d.targets, target)
	}
}
