// Package eventtest keeps the events of a speaker's parts for their tests.
package eventtest

import (
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Recorder has a line for each event.
type Recorder struct{ Events []string }

// Event implements speaker.Recorder.
func (r *Recorder) Event(object runtime.Object, kind, reason, message string) {
	r.Events = append(r.Events, fmt.Sprintf("%s %s %s: %s", object.(metav1.Object).GetName(), kind, reason, message))
}
