package sysctl

import (
	"sync"
	"sync/atomic"

	"github.com/fairlead/fairlead/pkg/model"
)

// Fake is an in-memory replacement of Sysctls for tests. All values are correct unless the test
// says otherwise.
type Fake struct {
	mu             sync.Mutex
	pendingChanges []string
	err            error

	strictConntrack, keepsConnections atomic.Bool
}

// NewFake returns a Fake whose first successful Apply reports the pending sysctls as changed.
func NewFake(pending ...string) *Fake { return &Fake{pendingChanges: pending} }

// FailWith makes Apply and the Configure methods return err. Nil ends the failures.
func (f *Fake) FailWith(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// ConfigureDSR works like Sysctls.ConfigureDSR.
func (f *Fake) ConfigureDSR() ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return nil, f.err
}

// ConfigureRelay works like Sysctls.ConfigureRelay.
func (f *Fake) ConfigureRelay() ([]string, error) { return f.ConfigureDSR() }

// ConfigureGateways works like Sysctls.ConfigureGateways.
func (f *Fake) ConfigureGateways([]string) ([]string, error) { return nil, nil }

// ConfigureProxyARP works like Sysctls.ConfigureProxyARP.
func (f *Fake) ConfigureProxyARP([]string) ([]string, error) { return nil, nil }

// HasLooseARP returns true, as on a node with the kernel's default.
func (f *Fake) HasLooseARP(string) bool { return true }

// ConfigureDecap works like Sysctls.ConfigureDecap.
func (f *Fake) ConfigureDecap(_, _ bool) ([]string, error) { return f.ConfigureDSR() }

// ForwardingChanges returns none, as on a host that was a router before.
func (f *Fake) ForwardingChanges() ([]model.ForwardingChange, error) { return nil, nil }

// LimitTo does nothing.
func (f *Fake) LimitTo(model.Needs) {}

// ShortTimeouts returns nil, as on a node whose conntrack timeouts are long enough.
func (f *Fake) ShortTimeouts() []string { return nil }

// StrictConntrack returns the value of SetStrictConntrack.
func (f *Fake) StrictConntrack() bool { return f.strictConntrack.Load() }

// SetStrictConntrack simulates nf_conntrack_tcp_loose=0.
func (f *Fake) SetStrictConntrack(strict bool) { f.strictConntrack.Store(strict) }

// KeepConnections works like Sysctls.KeepConnections.
func (f *Fake) KeepConnections(keep bool) error {
	f.keepsConnections.Store(keep)
	return nil
}

// SuspendConnExpiry works like Sysctls.SuspendConnExpiry.
func (f *Fake) SuspendConnExpiry() (bool, error) { return !f.keepsConnections.Swap(true), nil }

// ExpiresConnections reports whether expire_nodest_conn is 1.
func (f *Fake) ExpiresConnections() bool { return !f.keepsConnections.Load() }

// Apply works like Sysctls.Apply.
func (f *Fake) Apply() (changed []string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err != nil {
		return nil, f.err
	}
	changed = f.pendingChanges
	f.pendingChanges = nil
	return changed, nil
}
