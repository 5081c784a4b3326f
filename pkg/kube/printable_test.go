package kube

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"
)

const hostile = "share key \x1b[2J\x1b[31mERROR\nforged line"

func TestEventsArePrintable(t *testing.T) {
	fake := record.NewFakeRecorder(3)
	recorder := &EventRecorder{EventRecorder: fake}
	recorder.Event(&corev1.Service{}, "Warning", "Failed", hostile)
	recorder.Eventf(&corev1.Service{}, "Warning", "Failed", "%s", hostile)
	recorder.AnnotatedEventf(&corev1.Service{}, nil, "Warning", "Failed", "%s", hostile)
	for range 3 {
		const want = `Warning Failed share key \u001b[2J\u001b[31mERROR; forged line`
		if got := <-fake.Events; got != want {
			t.Errorf("got event %q, want %q", got, want)
		}
	}
}

func TestLogIsPrintable(t *testing.T) {
	defer klog.CaptureState().Restore()
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr := os.Stderr
	os.Stderr = write
	AddLogFlags(pflag.NewFlagSet("", pflag.ContinueOnError))
	klog.Background().Error(errors.New(hostile), "Cannot serve")
	os.Stderr = stderr
	if err := write.Close(); err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(read)
	if err != nil {
		t.Fatal(err)
	}
	if strings.Contains(string(text), "\x1b") || strings.Count(string(text), "Cannot serve") != 1 ||
		strings.Contains(string(text), "\nforged") {
		t.Errorf("the log is %q", text)
	}
}

func TestEventsShowNoQuery(t *testing.T) {
	for message, want := range map[string]string{
		`annotation "{path: /up?token=1,2, fall: x}" is wrong`: `annotation "{path: /up?…, fall: x}" is wrong`,
		`parse "http://192.0.2.1/%zz?token=1": invalid`:        `parse "http://192.0.2.1/%zz?…": invalid`,
		`did you mean fairlead.dev/pool? Correct it`:           `did you mean fairlead.dev/pool? Correct it`,
		`unknown (did you mean fairlead.dev/pool?); more`:      `unknown (did you mean fairlead.dev/pool?); more`,
	} {
		if got := eventText(message); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestTheTextOfTenantsHasABoundedLength(t *testing.T) {
	long := strings.Repeat("\x1b", 300_000)
	if got := len(PodName(discoveryv1.Endpoint{TargetRef: &corev1.ObjectReference{Name: long}})); got != 253 {
		t.Errorf("the name of an endpoint has %d bytes", got)
	}
	if got := len(eventText(long)); got != maxEvent {
		t.Errorf("an event has %d bytes", got)
	}
}
