package scripts

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net/url"
	"slices"
	"strconv"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/fairlead/fairlead/pkg/election"
)

// watchStream is the body of a watch.
type watchStream struct {
	bytes.Buffer
	fill func() error // waits for events, and writes them
	stop func()
}

// encodeEvent returns an event of a watch. Most events are of Leases, and protobuf makes them much faster.
func encodeEvent(kind watch.EventType, o *object) []byte {
	if o.GetKind() != "Lease" {
		return must(json.Marshal(map[string]any{"type": kind, "object": o}))
	}
	return protobufEvent(kind, convert[coordinationv1.Lease](o))
}

func protobufEvent(kind watch.EventType, o runtime.Object) []byte {
	raw := must(runtime.Encode(protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), o))
	event := must((&metav1.WatchEvent{Type: string(kind), Object: runtime.RawExtension{Raw: raw}}).Marshal())
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(event))), event...)
}

func (s *watchStream) Read(data []byte) (int, error) {
	for s.Len() == 0 {
		if s.fill() != nil {
			return 0, io.EOF
		}
	}
	return s.Buffer.Read(data)
}

func (s *watchStream) Close() error {
	s.stop()
	return nil
}

// eventFor returns what a watch sees of a change. An object that enters or leaves its selectors is added or deleted.
func (c storeChange) eventFor(k objectKey, excludes func(*object) bool) []byte {
	if !k.covers(c.objectKey) {
		return nil
	}
	switch was, is := !excludes(cmp.Or(c.before, c.object)), !excludes(c.object); {
	case was && is:
		return c.event()
	case was:
		return encodeEvent(watch.Deleted, c.object)
	case is:
		return encodeEvent(watch.Added, c.object)
	}
	return nil
}

// withError returns a stream that has only an error.
func (s *watchStream) withError(k objectKey, failure *apierrors.StatusError) *watchStream {
	if k.resource == "leases" {
		s.Write(protobufEvent(watch.Error, statusOf(failure)))
	} else {
		s.Write(must(json.Marshal(map[string]any{"type": watch.Error, "object": statusOf(failure)})))
	}
	s.fill = func() error { return io.EOF }
	return s
}

// watch returns the changes after a version. If that version lies ahead, the watch is silent until the store has passed it.
func (p *process) watch(ctx context.Context, k objectKey, query url.Values) *watchStream {
	ctx, stop := context.WithCancel(ctx)
	s, excludes := &watchStream{stop: stop}, selectorExcludes(query)
	version, _ := strconv.Atoi(query.Get("resourceVersion"))
	if query.Get("sendInitialEvents") == "true" {
		if err := p.awaitVersion(ctx, query); err != nil {
			return s.withError(k, err)
		}
		var all []*object
		all, version = p.store.list(k)
		for _, o := range slices.DeleteFunc(all, excludes) {
			s.Write(encodeEvent(watch.Added, o))
		}
		end := emptyObject(k, "", version)
		end.SetAnnotations(map[string]string{metav1.InitialEventsAnnotationKey: "true"})
		s.Write(encodeEvent(watch.Bookmark, end))
		if err := p.delayEvents(ctx, k); err != nil {
			return s.withError(k, apierrors.NewTimeoutError(err.Error(), 1))
		}
	}
	began := p.store.getCurrentRun()
	if version > 0 && version < began.version {
		return s.withError(k, apierrors.NewResourceExpired("too old resource version"))
	}
	next := began.historyLength + max(version-began.version, 0)
	s.fill = func() error {
		arrives := func() bool {
			hasNews := len(p.store.changesSince(next)) > 0 || p.store.getCurrentRun() != began
			return hasNews && p.reachesAPI() && !time.Now().Before(p.watchesStaleUntil)
		}
		if err := p.await(ctx, arrives); err != nil {
			return err
		}
		if p.store.getCurrentRun() != began {
			return io.EOF
		}
		for _, c := range p.store.changesSince(next) {
			next++
			if event := c.eventFor(k, excludes); event != nil {
				s.Write(event)
				if k.resource == "leases" && c.name != election.ActiveListName {
					p.locked(func() { p.countCost("events of other Leases than the roster") })
				}
			}
		}
		if s.Len() == 0 {
			return nil
		}
		return p.delayEvents(ctx, k)
	}
	return s
}

// delayEvents waits for the time by which the watches of a resource lag on the node of the process.
func (p *process) delayEvents(ctx context.Context, k objectKey) error {
	var lag time.Duration
	if p.node != nil {
		p.locked(func() { lag = p.node.watchLags[k.resource] })
	}
	if lag == 0 {
		return nil
	}
	return sleep(ctx, lag)
}
