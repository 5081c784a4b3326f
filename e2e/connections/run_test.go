package connections

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// operation is a column of the table. It calls check after each step. It must leave the site as it found it, except for the
// holders of the VIPs, so that it can be repeated or run alone.
type operation struct {
	name string
	play func(*run)
}

// run is a table in a lab.
type run struct {
	*scenario.Scenario
	// t is the test of the current operation, and root the test of the table.
	t, root *testing.T
	ctx     context.Context
	modes   []*mode
	// attempts is how often an operation is tried if the lab pauses for more than half of the product's failoverTimeout.
	attempts        int
	failoverTimeout time.Duration
	// outside is the host of the external clients.
	outside string
	// restore waits until all VIPs are on their usual nodes.
	restore func()
	servers map[string]*scenario.HostServer
	router  *scenario.Router
	routes  *routeLog // nil without BGP

	rows    []row
	clients map[string]*clients // by host
	attempt attempt             // of the current operation
}

// newRun connects to the lab, and gives the modes addresses in two subnets.
func newRun(t *testing.T, outside, subnet4, subnet6 string, modes []mode) *run {
	if os.Getenv("FAIRLEAD_E2E") == "" {
		t.Skip("needs a lab: run make test-lab NAME=connections")
	}
	s, ctx := scenario.Connect(t)
	s.WaitsForReady = true
	r := &run{Scenario: s, t: t, root: t, ctx: ctx, outside: outside, servers: map[string]*scenario.HostServer{}, clients: map[string]*clients{}}
	r.attempts, r.failoverTimeout = 3, 3*time.Second // as in testdata/kustomization.yaml
	if os.Getenv("FAIRLEAD_STRICT") != "" {
		r.attempts = 1
	}
	for i, m := range modes {
		m.addresses = []netip.Addr{netip.MustParseAddr(fmt.Sprint(subnet4, i+1)), netip.MustParseAddr(fmt.Sprint(subnet6, i+1))}
		r.modes = append(r.modes, &m)
	}
	return r
}

func (r *run) must(err error) {
	r.t.Helper()
	scenario.Must(r.t, err)
}

func (r *run) until(check func() error) {
	r.t.Helper()
	r.must(scenario.Until(r.ctx, check))
}

func (r *run) mode(name string) *mode {
	return r.modes[slices.IndexFunc(r.modes, func(m *mode) bool { return m.name == name })]
}

func (r *run) addressesOf(host string) []netip.Addr {
	return []netip.Addr{r.HostAddress(r.t, host, true), r.HostAddress(r.t, host, false)}
}

// play runs each operation as a subtest. It stops if an operation ends early, because the site is then in an unknown state.
func (r *run) play(operations []operation) {
	for _, op := range operations {
		finished := true
		r.root.Run(op.name, func(t *testing.T) {
			r.t, finished = t, false
			r.try(op)
			finished = true
		})
		r.t = r.root
		if !finished {
			r.root.FailNow()
		}
	}
}

// reconnect returns the VIPs to their usual nodes, and replaces all connections until no client notices anything.
func (r *run) reconnect() {
	r.t.Helper()
	r.rows = nil
	outsideIPs := r.addressesOf(r.outside)
	for _, m := range r.modes {
		r.rows = append(r.rows, m.rows(r.outside, outsideIPs)...)
	}
	r.until(func() error {
		r.closeAll()
		r.restore()
		return r.open(r.rows...).verdict(nil)
	})
}
