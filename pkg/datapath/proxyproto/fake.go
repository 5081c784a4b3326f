package proxyproto

import (
	"context"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// Fake replaces a Watcher in tests. Its node has a relay unless the test says otherwise.
type Fake struct {
	mu          sync.Mutex
	relayNeeded bool
	problem     model.RelayProblem
}

// SetProblem sets the state of the node's relay. It does not call a notify function, so the test must notify the
// speaker.
func (f *Fake) SetProblem(problem model.RelayProblem) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.problem = problem
}

// SetServices works like Watcher.SetServices.
func (f *Fake) SetServices(services model.RelayServices) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.relayNeeded = len(services) > 0
}

// Problem works like Watcher.Problem.
func (f *Fake) Problem() model.RelayProblem {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.relayNeeded {
		return ""
	}
	return f.problem
}

// Run returns at once.
func (f *Fake) Run(context.Context) {}
