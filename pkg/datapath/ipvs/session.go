package ipvs

import (
	"fmt"
	"time"

	"github.com/moby/ipvs"
)

// handle is the subset of the methods of *ipvs.Handle (library moby/ipvs) that this package uses, and
// WriteDestinations. A handle is one netlink socket.
type handle interface {
	NewService(*ipvs.Service) error
	UpdateService(*ipvs.Service) error
	DelService(*ipvs.Service) error
	GetService(*ipvs.Service) (*ipvs.Service, error)
	GetServices() ([]*ipvs.Service, error)
	NewDestination(*ipvs.Service, *ipvs.Destination) error
	UpdateDestination(*ipvs.Service, *ipvs.Destination) error
	DelDestination(*ipvs.Service, *ipvs.Destination) error
	WriteDestinations(*ipvs.Service, []destinationWrite) error
	GetDestinations(*ipvs.Service) ([]*ipvs.Destination, error)
	GetConfig() (*ipvs.Config, error)
	SetConfig(*ipvs.Config) error
	Close()
}

// handleWorker pairs a netlink handle with the only goroutine that may use it. If two goroutines shared a handle, both could
// hang forever, because each would read the other's answer and drop it.
type handleWorker struct {
	handle handle
	calls  chan func(handle)
	done   chan struct{} // closed when the goroutine has ended
}

func newHandleWorker(h handle) *handleWorker {
	s := &handleWorker{handle: h, calls: make(chan func(handle)), done: make(chan struct{})}
	go func() {
		defer close(s.done)
		for call := range s.calls {
			call(h)
		}
	}()
	return s
}

// run calls f on the goroutine of the session and waits for the result until the deadline. If the deadline passes, it
// closes the session and returns ErrDeadline.
func (s *handleWorker) run(deadline time.Duration, f func(handle) error) error {
	done := make(chan error, 1)
	s.calls <- func(h handle) { done <- f(h) }
	timer := time.NewTimer(deadline)
	defer timer.Stop()
	select {
	case err := <-done:
		return err
	case <-timer.C:
		s.close()
		return fmt.Errorf("%w (%s)", ErrDeadline, deadline)
	}
}

// closeWithin limits how long close waits for the session's goroutine, which may be blocked in the kernel indefinitely.
const closeWithin = time.Second

// close closes the socket, which unblocks a call whose reply was lost. A call that is waiting for a kernel lock stays
// blocked, and the socket is closed only after that call has returned.
func (s *handleWorker) close() {
	close(s.calls)
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		s.handle.Close()
		<-s.done
	}()
	select {
	case <-closed:
	case <-time.After(closeWithin):
	}
}

// isBlocked reports whether the last call of a closed session is still in the kernel.
func (s *handleWorker) isBlocked() bool {
	select {
	case <-s.done:
		return false
	default:
		return true
	}
}
