package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// Runner starts a command on a host. It provides all methods of a Cluster that run commands. The
// command ends with ctx.
type Runner func(
	ctx context.Context, host string, stdio Stdio, command []string,
) (wire.Process, error)

func (e *ExitError) Error() string {
	text := fmt.Sprintf("exit status %d", e.Status)
	if e.Stderr != "" {
		text += ": " + strings.TrimSpace(e.Stderr)
	}
	return text
}

// Exec runs a command on a host.
func (start Runner) Exec(
	ctx context.Context, host string, stdio Stdio, command ...string,
) error {
	process, err := start(ctx, host, stdio, command)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	forwarded := make(chan struct{})
	go func() {
		defer close(forwarded)
		forward(process, stdio.Signals, done)
	}()
	status, err := process.Wait()
	close(done)
	<-forwarded
	if err != nil {
		return fmt.Errorf("%s on %s: %w", command[0], host, err)
	}
	if status != 0 {
		return &ExitError{Status: status}
	}
	return nil
}

func forward(process wire.Process, signals <-chan os.Signal, done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case s := <-signals:
			if signal, ok := signalOf(s); ok {
				// This fails only if the command has ended.
				_ = process.Signal(signal)
			}
		}
	}
}

// Output runs a command and returns the standard output.
func (start Runner) Output(
	ctx context.Context, host string, command ...string,
) (string, error) {
	var out, errs bytes.Buffer
	err := start.Exec(ctx, host, Stdio{Out: &out, Err: &errs}, command...)
	if exit, ok := errors.AsType[*ExitError](err); ok {
		exit.Stderr = errs.String()
		err = fmt.Errorf("%s on %s: %w", strings.Join(command, " "), host, exit)
	}
	return strings.TrimSpace(out.String()), err
}
