package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/kind"
)

// Timeout bounds each wait of a test. The bound is generous, because tests check that something
// happens, not how fast.
const Timeout = 3 * time.Minute

// Connect returns the cluster in which a test runs, and the context of the test. The cluster is a
// lab or a cluster of kind. Without a cluster the test is skipped. FAIRLEAD_E2E promises a cluster:
// the test then fails if there is none.
func Connect(t testing.TB) (*Scenario, context.Context) {
	t.Helper()
	var found cluster.Cluster
	var err error
	switch {
	case os.Getenv(kind.Client) != "":
		found, err = kind.New(t.Context())
	case os.Getenv(cluster.Socket) != "":
		found, err = cluster.NewLab()
	case os.Getenv("FAIRLEAD_E2E") != "":
		t.Fatal("FAIRLEAD_E2E is set, but there is no lab")
	default:
		t.Skip("needs a lab: run make test-lab NAME=e2e, or make bench for benchmarks")
	}
	Must(t, err)
	s, err := New(found)
	Must(t, err)
	logOnFailure(t, s)
	return s, t.Context()
}

// Must ends a test if err is not nil. It skips a test that the cluster does not support.
func Must(t testing.TB, err error) {
	t.Helper()
	if errors.Is(err, cluster.ErrUnsupported) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// WithTimeout returns a context that ends after Timeout, for one wait of a test.
func WithTimeout(ctx context.Context, t testing.TB) context.Context {
	t.Helper()
	limited, cancel := context.WithTimeoutCause(ctx, Timeout, fmt.Errorf("waited %v", Timeout))
	t.Cleanup(cancel)
	return limited
}

// EnvNumber returns the positive number in an environment variable, or a default if the variable
// is empty.
func EnvNumber(t testing.TB, variable string, byDefault int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return byDefault
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s is %q, want a number from 1 on", variable, text)
	}
	return n
}

// EnvDuration is like EnvNumber, for a duration such as 5m.
func EnvDuration(t testing.TB, variable string, byDefault time.Duration) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(cmp.Or(os.Getenv(variable), byDefault.String()))
	Must(t, err)
	return d
}

// HostAddress returns the IPv4 or the IPv6 address of a node, a pod or another host.
func (s *Scenario) HostAddress(t testing.TB, name string, is4 bool) netip.Addr {
	t.Helper()
	hosts, err := s.Hosts(t.Context())
	Must(t, err)
	for _, host := range hosts {
		for _, addr := range host.Addresses {
			if host.Name == name && addr.Is4() == is4 {
				return addr
			}
		}
	}
	Must(t, s.Exec(t.Context(), name, cluster.Stdio{}, "true")) // skips a test without the host
	t.Fatalf("host %s has no address with Is4() = %v", name, is4)
	return netip.Addr{}
}
