package scenario

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/load"
)

// HoldConnections opens connections from a host, and sends a line on each of them every second. end
// closes the connections and returns the result. It waits until most has passed for servers that do
// not answer.
func (s *Scenario) HoldConnections(
	t testing.TB, host string, to netip.AddrPort, connections int, most time.Duration,
) (end func() load.Result) {
	t.Helper()
	ctx := WithTimeout(t.Context(), t)
	signals, ended := make(chan os.Signal, 1), make(chan error, 1)
	var out bytes.Buffer
	go func() {
		ended <- s.Exec(context.WithoutCancel(ctx), host, cluster.Stdio{Out: &out, Signals: signals},
			"lab", "load", "--measure", string(load.Hold), "--connections", fmt.Sprint(connections),
			"--for", most.String(), to.String())
	}()
	Must(t, Until(ctx, func() error {
		out, err := s.Output(ctx, host, "ss", "-Hnt", "state", "established")
		open := 0
		for field := range strings.FieldsSeq(out) {
			if field == to.String() {
				open++
			}
		}
		if err == nil && open < connections {
			err = fmt.Errorf("%d connections to %s are open, want more", open, to)
		}
		return err
	}))
	return func() (result load.Result) {
		signals <- syscall.SIGTERM
		Must(t, <-ended)
		Must(t, json.Unmarshal(out.Bytes(), &result))
		return result
	}
}
