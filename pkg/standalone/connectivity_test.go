package standalone

import (
	"context"
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
)

// serveControl answers commands until the test ends, and returns the state directory.
func serveControl(t *testing.T, control Control) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "lb") // t.TempDir is too long for the path of a Unix socket
	if err != nil {
		t.Fatal(err)
	}
	control.Status = func() Status { return Status{} }
	served := make(chan error, 1)
	go func() { served <- control.Serve(t.Context(), dir) }()
	t.Cleanup(func() {
		if err := errors.Join(<-served, os.RemoveAll(dir)); err != nil {
			t.Error(err)
		}
	})
	err = wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, time.Minute, true, func(ctx context.Context) (bool, error) {
		_, err := AskStatus(ctx, dir)
		return err == nil, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestATestIsRepeatedOnceIfTheHolderChanges(t *testing.T) {
	for name, test := range map[string]struct {
		holders []string // before the first test, and after each test
		wantErr error
	}{
		"the holder stays":     {[]string{"lb1", "lb1"}, nil},
		"the VIP moves":        {[]string{"lb1", "lb2", "lb2"}, nil},
		"a move ends":          {[]string{"", "lb2", "lb2"}, nil},
		"the VIP keeps moving": {[]string{"lb1", "lb2", "lb1"}, errMoved},
	} {
		t.Run(name, func(t *testing.T) {
			var runs atomic.Int32
			dir := serveControl(t, Control{Test: func(context.Context, string, bool, connectivity.Request) (connectivity.Result, error) {
				run := runs.Add(1)
				before, after := test.holders[run-1], test.holders[run]
				current := func(*v1alpha1.VIP) *connectivity.Target { return &connectivity.Target{Holder: after} }
				return connectivity.Result{Summary: before}, findMoved([]*connectivity.Target{{Holder: before}}, current)
			}})
			result, err := AskTest(t.Context(), dir, "", false, "")
			last := len(test.holders) - 1
			if !errors.Is(err, test.wantErr) || int(runs.Load()) != last || (err == nil && result.Summary != test.holders[last]) {
				t.Errorf("after %d runs the result is for the holder %q, and the error is %v", runs.Load(), result.Summary, err)
			}
		})
	}
}
