package scenario

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// Balancer is a fairlead-lb that runs on a host as docker run --restart=always runs it.
type Balancer struct {
	Host    string
	signals chan os.Signal
	done    chan struct{}
	stop    context.CancelFunc

	mu            sync.Mutex
	shouldRestart bool
	log           bytes.Buffer // of the last process
}

// StartBalancer runs fairlead-lb on a host until End. Every start writes the file with the VIPs to path,
// because a host that loses power loses the directory /run.
func (s *Scenario) StartBalancer(host, path, text string) *Balancer {
	ctx, stop := context.WithCancel(context.Background())
	b := &Balancer{
		Host: host, signals: make(chan os.Signal), done: make(chan struct{}), stop: stop,
		shouldRestart: true,
	}
	go func() {
		defer close(b.done)
		for b.beginNextRun() && ctx.Err() == nil {
			stdio := cluster.Stdio{In: strings.NewReader(text), Out: b, Err: b, Signals: b.signals}
			_ = s.Exec(ctx, host, stdio, "sh", "-c", // the log has the error
				"cat > "+path+" && exec fairlead-lb --config="+path)
			time.Sleep(100 * time.Millisecond)
		}
	}()
	return b
}

// StartBalancerForTest runs fairlead-lb on a host until the end of a test, and removes its VIPs then.
func (s *Scenario) StartBalancerForTest(t testing.TB, host, path, text string) *Balancer {
	t.Helper()
	b := s.StartBalancer(host, path, text)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), Timeout)
		defer cancel()
		Must(t, b.Terminate(ctx, syscall.SIGTERM))
		Must(t, s.Exec(ctx, host, cluster.Stdio{}, "fairlead-lb", "cleanup"))
		if t.Failed() {
			t.Logf("fairlead-lb on %s:\n%s", host, b.Log())
		}
	})
	return b
}

// beginNextRun reports whether another process starts, and begins its log.
func (b *Balancer) beginNextRun() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.shouldRestart {
		b.log.Reset()
	}
	return b.shouldRestart
}

// Write keeps the log.
func (b *Balancer) Write(text []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.Write(text)
}

// Log is what the last process has logged.
func (b *Balancer) Log() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log.String()
}

// Signal sends a signal to the program, such as SIGSTOP.
func (b *Balancer) Signal(ctx context.Context, signal os.Signal) error {
	select {
	case b.signals <- signal:
		return nil
	case <-ctx.Done():
		return errors.New("fairlead-lb on " + b.Host + " does not run")
	}
}

// Terminate ends the program for good, and waits for its end.
func (b *Balancer) Terminate(ctx context.Context, signal os.Signal) error {
	b.mu.Lock()
	b.shouldRestart = false
	b.mu.Unlock()
	defer b.stop()
	for {
		select {
		case <-b.done:
			return nil
		case b.signals <- signal:
			select { // a second signal is only for a process that was just starting
			case <-b.done:
				return nil
			case <-time.After(30 * time.Second):
			case <-ctx.Done():
			}
		case <-ctx.Done():
			return errors.New("fairlead-lb on " + b.Host + " does not end")
		}
	}
}
