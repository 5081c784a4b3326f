package track

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// probeOnce runs a check, and returns the beginning of what its command has printed.
func probeOnce(ctx context.Context, probe lbyaml.Probe) (output string, err error) {
	switch {
	case probe.Command != nil:
		var printed head
		err := run(ctx, *probe.Command, &printed)
		return printable.Line(strings.TrimSpace(string(printed))), err
	case probe.Interface != "":
		return "", checkInterface(probe.Interface)
	}
	return "", healthcheck.Once(ctx, probe.Target)
}

func checkInterface(name string) error {
	switch found, err := net.InterfaceByName(name); {
	case err != nil:
		return fmt.Errorf("interface %s: %w", name, err)
	case found.Flags&net.FlagUp == 0:
		return fmt.Errorf("interface %s is down", name)
	case found.Flags&net.FlagRunning == 0:
		return fmt.Errorf("interface %s has no carrier", name)
	}
	return nil
}

// maxOutput is how many bytes of a check's output the status shows.
const maxOutput = 200

// head keeps the beginning of an output, and discards the rest.
type head []byte

func (h *head) Write(text []byte) (int, error) {
	*h = append(*h, text[:min(len(text), maxOutput-len(*h))]...)
	return len(text), nil
}

// Verdict is the result of the past runs of a check.
type Verdict struct {
	// Known is false until the first run has ended.
	Known bool
	// Failure says why the check fails, or is empty. Output is what its command printed then, and stays on this host.
	Failure, Output string

	notStarted bool // the failure is that of a command that cannot start
	streak     int  // runs in a row that contradict the verdict
}

// after returns the verdict after another run. The first result applies at once.
func (v Verdict) after(probe lbyaml.Probe, output string, err error) Verdict {
	next, needed := Verdict{Known: true}, probe.Rise
	if err != nil {
		next = Verdict{Known: true, Failure: printable.Line(err.Error()), Output: output}
		_, next.notStarted = errors.AsType[startError](err)
		needed = probe.Fall
	}
	v.streak++
	if v.Known && v.fails() != next.fails() && v.streak < needed {
		return v
	}
	return next
}

func (v Verdict) fails() bool { return v.Failure != "" }
