package healthcheck

import (
	"context"
	"maps"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// Fake replaces a Checker in tests. The test sets the verdicts.
type Fake struct {
	mu      sync.Mutex
	targets map[model.Target]bool
	down    map[model.Target]Verdict
}

// NewFake returns a Fake on which all targets are up.
func NewFake() *Fake {
	return &Fake{targets: map[model.Target]bool{}, down: map[model.Target]Verdict{}}
}

// Fail marks a target as down with a reason, or as up if the reason is empty.
func (f *Fake) Fail(target model.Target, reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.down, target)
	if reason != "" {
		f.down[target] = Verdict{Down: true, Reason: reason}
	}
}

// Targets returns the checked targets.
func (f *Fake) Targets() map[model.Target]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.targets)
}

// Change behaves like Checker.Change.
func (f *Fake) Change(targets map[model.Target]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.Copy(f.targets, targets)
	maps.DeleteFunc(f.targets, func(_ model.Target, wanted bool) bool { return !wanted })
}

// Down behaves like Checker.Down.
func (f *Fake) Down() map[model.Target]bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	down := map[model.Target]bool{}
	for target, verdict := range f.down {
		if f.targets[target] && verdict.Down {
			down[target] = true
		}
	}
	return down
}

// HasResult behaves like Checker.HasResult once every target has had its first check.
func (f *Fake) HasResult() map[model.Target]bool {
	targets := f.Targets()
	maps.DeleteFunc(targets, func(target model.Target, _ bool) bool { return !target.Check.MustPass })
	return targets
}

// Verdict behaves like Checker.Verdict: it is empty for targets that are not checked.
func (f *Fake) Verdict(target model.Target) Verdict {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.targets[target] {
		return Verdict{}
	}
	return f.down[target]
}

// Run behaves like Checker.Run.
func (f *Fake) Run(ctx context.Context) { <-ctx.Done() }
