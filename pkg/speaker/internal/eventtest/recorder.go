// Package eventtest provides a fake event recorder for the tests of the speaker's subpackages.
package eventtest

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Recorder stores each event as one line of text.
type Recorder struct{ Events []string }

// Event implements speaker.Recorder.
func (r *Recorder) Event(object runtime.Object, kind, reason, message string) {
	r.Events = append(r.Events, fmt.Sprintf("%s %s %s: %s", object.(metav1.Object).GetName(), kind, reason, message))
}
