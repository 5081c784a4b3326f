package healthcheck

import (
	"maps"

	"github.com/fairlead/fairlead/pkg/model"
)

// targetSet is a copy-on-write set of targets: after its map has been handed to a caller, the next change works on a
// copy. The zero value is an empty set.
type targetSet struct {
	targets     map[model.Target]bool
	copyOnWrite bool
}

// snapshot returns the map for a caller to keep. The next change then copies the map first.
func (d *targetSet) snapshot() map[model.Target]bool {
	d.copyOnWrite = true
	return d.targets
}

func (d *targetSet) set(target model.Target, included bool) {
	if d.targets[target] == included {
		return
	}
	if d.copyOnWrite || d.targets == nil {
		d.targets = maps.Clone(d.targets)
		d.copyOnWrite = false
	}
	if d.targets == nil {
		d.targets = map[model.Target]bool{}
	}
	if included {
		d.targets[target] = true
	} else {
		delete(d.targets, target)
	}
}
