package controller

import (
	"errors"
	"sync"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/client-go/tools/cache"

	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// maxCacheLag is the longest time for which a reconcile waits for events. A watch that is so far behind
// is broken. Then the API server refuses writes that are based on an old version.
const maxCacheLag = time.Minute

// The resources that the controller writes for requesters.
const (
	resourceServices = "services"
	resourceVIPs     = "vips"
)

// ownWrites tracks the controller's writes for each requester until their watch events arrive. A reconcile
// that does not see what the last one wrote would allocate a second address, or repeat a write. Kubernetes'
// own controllers wait in the same way (KEP-5647), for the version of an informer's store. This controller
// waits for its event handlers instead, because they tell the allocator which addresses are in use.
type ownWrites struct {
	now func() time.Time
	// stores has the informer's store of each resource. It is filled before the informers start.
	stores map[string]cache.Store

	mu     sync.Mutex
	seen   map[string]string // the newest version of all events, by resource
	newest string            // the newest version of a VIP object that the controller wrote
	unseen map[ipam.Requester][]ownWrite
	// unanswered names the VIP objects with a write whose answer was lost. The cached version may be
	// out of date, so the next reconcile writes the object even if the cached version looks right:
	// the API server accepts only a change of the newest version.
	unanswered map[string]bool
}

type ownWrite struct {
	resource, version string
	at                time.Time
}

func newOwnWrites(now func() time.Time) *ownWrites {
	return &ownWrites{now: now, seen: map[string]string{}, unseen: map[ipam.Requester][]ownWrite{},
		unanswered: map[string]bool{}}
}

// recordWrite records the version of an object that the controller wrote for a requester.
func (w *ownWrites) recordWrite(r ipam.Requester, resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.followStore(resource)
	w.unseen[r] = append(w.unseen[r], ownWrite{resource, version, w.now()})
	if resource == resourceVIPs && isOlder(w.newest, version) {
		w.newest = version
	}
}

// vipEventsTimeout is the longest time for which a reconcile waits for the events of other requesters.
const vipEventsTimeout = time.Second

// waitForVIPEvents waits until the allocator knows all VIP objects that the controller wrote so far.
// Otherwise a Service would not share the address of a Service that got it a moment ago. The events
// arrive within milliseconds.
func (w *ownWrites) waitForVIPEvents() {
	w.mu.Lock()
	defer w.mu.Unlock()
	newest := w.newest
	began := time.Now()
	for isOlder(w.seen[resourceVIPs], newest) && time.Since(began) < vipEventsTimeout {
		w.mu.Unlock()
		time.Sleep(time.Millisecond)
		w.mu.Lock()
	}
	if w.newest == newest {
		w.newest = "" // after a restore of etcd the event may never come
	}
}

// observeEvent records the version of an object in an event.
func (w *ownWrites) observeEvent(resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isOlder(w.seen[resource], version) {
		w.seen[resource] = version
	}
	w.followStore(resource)
}

// followStore lets the newest version of a resource go back with its store, which is otherwise ahead of all events.
// After a restore of etcd, new writes would else count as seen. The caller holds the lock.
func (w *ownWrites) followStore(resource string) {
	store, known := w.stores[resource]
	if !known {
		return
	}
	if listed := store.LastStoreSyncResourceVersion(); listed != "" && isOlder(listed, w.seen[resource]) {
		w.seen[resource] = listed
	}
}

// checkObserved returns errStaleCache until the events of all writes for a requester have arrived.
func (w *ownWrites) checkObserved(r ipam.Requester) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, write := range w.unseen[r] {
		if isOlder(w.seen[write.resource], write.version) && w.now().Sub(write.at) < maxCacheLag {
			return errStaleCache
		}
	}
	delete(w.unseen, r)
	return nil
}

// isOlder compares resource versions. The empty version stands for the time before the first event.
func isOlder(version, than string) bool {
	if version == "" {
		return than != ""
	}
	order, err := resourceversion.CompareResourceVersion(version, than)
	return err == nil && order < 0
}

// recordResponse records the result of a write of a VIP object. A refusal proves that nothing was written.
func (w *ownWrites) recordResponse(vip string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var status apierrors.APIStatus
	switch {
	case err == nil, apierrors.IsNotFound(err):
		delete(w.unanswered, vip)
	case !errors.As(err, &status) || status.Status().Code/100 != 4:
		w.unanswered[vip] = true
	}
}

func (w *ownWrites) isUnanswered(vip string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.unanswered[vip]
}
