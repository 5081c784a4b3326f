package driver

import (
	"context"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// States of a service.
const (
	running    = "running"
	frozen     = "frozen"
	restarting = "restarting"
	stopped    = "stopped"
)

// Restart delays. They are shorter than those of a kubelet, so that tests do not wait for minutes.
const (
	firstRestart = time.Second
	lastRestart  = 10 * time.Second
	// steady is how long a process must run before the restart delay is reset.
	steady = 10 * time.Second
)

// starter starts a command on the host of the service.
type starter func(ctx context.Context, command machine.Command, stdio wire.Stdio) (wire.Process,
	error)

// service is a background process with a log. Like a kubelet, it restarts a process that ends on
// its own. A stopped process is not restarted.
type service struct {
	name    string
	command machine.Command
	log     string
	start   starter
	spoke   chan struct{}

	mu       sync.Mutex
	state    string
	process  wire.Process
	restarts int
	cancel   context.CancelFunc
	done     chan struct{}
}

func newService(name, log string, start starter, command machine.Command) *service {
	return &service{name: name, log: log, start: start, command: command, state: stopped}
}

// run starts the service unless it is running.
func (s *service) run() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != stopped {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.spoke = make(chan struct{})
	process, err := s.launch(ctx)
	if err != nil {
		cancel()
		return fmt.Errorf("start %s: %w", s.name, err)
	}
	s.state, s.process, s.cancel, s.done = running, process, cancel, make(chan struct{})
	go s.supervise(ctx, process, s.done)
	return nil
}

// launch starts one process and appends its output to the log.
func (s *service) launch(ctx context.Context) (wire.Process, error) {
	file, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	out := &logWriter{file: file, spoke: s.spoke}
	process, err := s.start(ctx, s.command, wire.Stdio{Out: out, Err: out})
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	go func() {
		// Wait returns when the process has ended and all output has arrived.
		_, _ = process.Wait()
		_ = file.Close()
	}()
	return process, nil
}

// supervise restarts the process whenever it ends, until ctx ends.
func (s *service) supervise(ctx context.Context, process wire.Process, done chan struct{}) {
	defer close(done)
	delay := firstRestart
	for {
		began := time.Now()
		status, err := process.Wait()
		if s.isStopped() {
			return
		}
		if time.Since(began) > steady {
			delay = firstRestart
		}
		s.logNote("ended with status %d (%v), starting again in %s", status, err, delay)
		for {
			s.set(restarting, nil)
			select {
			case <-ctx.Done():
				return
			case <-time.After(delay):
			}
			delay = min(2*delay, lastRestart)
			process, err = s.launch(ctx)
			if err == nil {
				break
			}
			s.logNote("cannot start: %v", err)
		}
		if !s.setProcess(process) {
			return
		}
	}
}

// setProcess records a new process. If the service has been stopped in the meantime, it ends the
// process instead.
func (s *service) setProcess(process wire.Process) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == stopped {
		_ = process.Signal(syscall.SIGKILL)
		return false
	}
	s.state, s.process = running, process
	s.restarts++
	return true
}

func (s *service) isStopped() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == stopped
}

func (s *service) set(state string, process wire.Process) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != stopped {
		s.state, s.process = state, process
	}
}

// logNote writes a message of the lab into the log.
func (s *service) logNote(format string, args ...any) {
	file, err := os.OpenFile(s.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return
	}
	defer func() { _ = file.Close() }()
	_, _ = fmt.Fprintf(file, "lab: %s %s: %s\n", time.Now().Format(time.StampMilli), s.name,
		fmt.Sprintf(format, args...))
}

// stop sends a signal and waits until the service has ended. After the grace period it kills the
// process.
func (s *service) stop(signal syscall.Signal, grace time.Duration) {
	s.mu.Lock()
	if s.state == stopped {
		s.mu.Unlock()
		return
	}
	process, done, cancel := s.process, s.done, s.cancel
	s.state, s.process = stopped, nil
	s.mu.Unlock()
	s.logNote("stopped by signal %d", signal)
	if process == nil {
		cancel()
		<-done
		return
	}
	// Sending a signal fails only if the process has ended.
	_ = process.Signal(signal)
	ended := make(chan struct{})
	go func() { defer close(ended); _, _ = process.Wait() }()
	select {
	case <-ended:
	case <-time.After(grace):
		_ = process.Signal(syscall.SIGKILL)
		select {
		case <-ended:
		case <-time.After(grace):
			// The machine of the process no longer answers. cancel closes the connection.
		}
	}
	cancel()
	<-done
}

// freeze suspends the process, and thaw resumes it.
func (s *service) freeze() error { return s.switchState(running, frozen, syscall.SIGSTOP) }
func (s *service) thaw() error   { return s.switchState(frozen, running, syscall.SIGCONT) }

func (s *service) switchState(from, to string, signal syscall.Signal) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state == to {
		return nil
	}
	if s.state != from {
		return fmt.Errorf("%s is %s, not %s", s.name, s.state, from)
	}
	if err := s.process.Signal(signal); err != nil {
		return fmt.Errorf("signal %s: %w", s.name, err)
	}
	s.state = to
	return nil
}

// status returns the state of the service. pid is 0 if it is not running.
func (s *service) status() (state string, pid, restarts int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.process != nil {
		pid = s.process.PID()
	}
	return s.state, pid, s.restarts
}

// awaitOutput waits until the service has written something.
func (s *service) awaitOutput(ctx context.Context) error {
	s.mu.Lock()
	spoke := s.spoke
	s.mu.Unlock()
	select {
	case <-spoke:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s says nothing (log: %s): %w", s.name, s.log, ctx.Err())
	}
}

// logWriter appends to a log and reports the first output.
type logWriter struct {
	file  *os.File
	once  sync.Once
	spoke chan struct{}
}

func (w *logWriter) Write(p []byte) (int, error) {
	n, err := w.file.Write(p)
	w.once.Do(func() {
		select {
		case <-w.spoke:
		default:
			close(w.spoke)
		}
	})
	return n, err
}
