package kube

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/scheme"
	typedcorev1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// EventRecorder records events about built-in and Fairlead objects in the background. It writes
// core/v1 events, not events.k8s.io/v1. The recorder of events.k8s.io/v1 merges events with the
// same reason even if their texts differ, but users need the text: it says, for example, which
// address is not available.
type EventRecorder struct {
	record.EventRecorder
	broadcaster record.EventBroadcaster
}

// NewEventRecorder starts a recorder for events from component on host. The recorder stops with
// ctx or Close.
func NewEventRecorder(
	ctx context.Context, client kubernetes.Interface, component, host string,
) (*EventRecorder, error) {
	objectScheme := runtime.NewScheme()
	if err := scheme.AddToScheme(objectScheme); err != nil {
		return nil, err
	}
	if err := v1alpha1.AddToScheme(objectScheme); err != nil {
		return nil, err
	}
	broadcaster := record.NewBroadcaster(record.WithContext(ctx))
	broadcaster.StartStructuredLogging(klog.Level(4))
	broadcaster.StartRecordingToSink(
		&typedcorev1.EventSinkImpl{Interface: client.CoreV1().Events("")},
	)
	recorder := broadcaster.NewRecorder(objectScheme,
		corev1.EventSource{Component: component, Host: host})
	return &EventRecorder{EventRecorder: recorder, broadcaster: broadcaster}, nil
}

// maxEvent is the maximum length of an event's message in bytes. It has room for the reasons of several nodes.
const maxEvent = 4096

// eventText sanitizes an event's message, parts of which come from tenants. It removes URL queries and unprintable
// characters, and truncates the message to maxEvent.
func eventText(message string) string {
	return printable.Cut(printable.Line(printable.WithoutQueries(message)), maxEvent)
}

// Event records an event, with the message as one printable line.
func (r *EventRecorder) Event(object runtime.Object, kind, reason, message string) {
	r.EventRecorder.Event(object, kind, reason, eventText(message))
}

// Eventf is like Event.
func (r *EventRecorder) Eventf(object runtime.Object, kind, reason, format string, args ...any) {
	r.Event(object, kind, reason, fmt.Sprintf(format, args...))
}

// AnnotatedEventf is like Event, and annotates the event.
func (r *EventRecorder) AnnotatedEventf(
	object runtime.Object, annotations map[string]string, kind, reason, format string, args ...any,
) {
	r.EventRecorder.AnnotatedEventf(object, annotations, kind, reason, "%s",
		eventText(fmt.Sprintf(format, args...)))
}

// Close stops the recorder. Events that were not sent yet may be lost.
func (r *EventRecorder) Close() { r.broadcaster.Shutdown() }
