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

// writeExpectations tracks the controller's writes for each requester until their watch events arrive. A reconcile
// that does not see what the last one wrote would allocate a second address, or repeat a write. Kubernetes'
// own controllers wait in the same way (KEP-5647), for the version of an informer's store. This controller
// waits for its event handlers instead, because they tell the allocator which addresses are in use.
type writeExpectations struct {
	now func() time.Time
	// stores has the informer's store of each resource. It is filled before the informers start.
	stores map[string]cache.Store

	mu                  sync.Mutex
	observedVersions    map[string]string // the newest version of all events, by resource
	lastVIPWriteVersion string            // the newest version of a VIP object that the controller wrote
	unobservedWrites    map[ipam.Requester][]expectedWrite
	// vipsWithLostResponse names the VIP objects with a write whose answer was lost. The cached version may be
	// out of date, so the next reconcile writes the object even if the cached version looks right:
	// the API server accepts only a change of the newest version.
	vipsWithLostResponse map[string]bool
}

type expectedWrite struct {
	resource, version string
	writtenAt         time.Time
}

func newWriteExpectations(now func() time.Time) *writeExpectations {
	return &writeExpectations{now: now, observedVersions: map[string]string{}, unobservedWrites: map[ipam.Requester][]expectedWrite{},
		vipsWithLostResponse: map[string]bool{}}
}

// recordWrite records the version of an object that the controller wrote for a requester.
func (w *writeExpectations) recordWrite(r ipam.Requester, resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rewindAfterEtcdRestore(resource)
	w.unobservedWrites[r] = append(w.unobservedWrites[r], expectedWrite{resource, version, w.now()})
	if resource == resourceVIPs && isOlderVersion(w.lastVIPWriteVersion, version) {
		w.lastVIPWriteVersion = version
	}
}

// vipEventsTimeout is the longest time for which a reconcile waits for the events of other requesters.
const vipEventsTimeout = time.Second

// waitForVIPEvents waits until the allocator knows all VIP objects that the controller wrote so far.
// Otherwise a Service would not share the address of a Service that got it a moment ago. The events
// arrive within milliseconds.
func (w *writeExpectations) waitForVIPEvents() {
	w.mu.Lock()
	defer w.mu.Unlock()
	newest := w.lastVIPWriteVersion
	began := time.Now()
	for isOlderVersion(w.observedVersions[resourceVIPs], newest) && time.Since(began) < vipEventsTimeout {
		w.mu.Unlock()
		time.Sleep(time.Millisecond)
		w.mu.Lock()
	}
	if w.lastVIPWriteVersion == newest {
		w.lastVIPWriteVersion = "" // after a restore of etcd the event may never come
	}
}

// observeEvent records the version of an object in an event.
func (w *writeExpectations) observeEvent(resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isOlderVersion(w.observedVersions[resource], version) {
		w.observedVersions[resource] = version
	}
	w.rewindAfterEtcdRestore(resource)
}

// rewindAfterEtcdRestore lets the newest version of a resource go back with its store, which is otherwise ahead of all events.
// After a restore of etcd, new writes would else count as seen. The caller holds the lock.
func (w *writeExpectations) rewindAfterEtcdRestore(resource string) {
	store, known := w.stores[resource]
	if !known {
		return
	}
	if listed := store.LastStoreSyncResourceVersion(); listed != "" && isOlderVersion(listed, w.observedVersions[resource]) {
		w.observedVersions[resource] = listed
	}
}

// checkObserved returns errStaleCache until the events of all writes for a requester have arrived.
func (w *writeExpectations) checkObserved(r ipam.Requester) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, write := range w.unobservedWrites[r] {
		if isOlderVersion(w.observedVersions[write.resource], write.version) && w.now().Sub(write.writtenAt) < maxCacheLag {
			return errStaleCache
		}
	}
	delete(w.unobservedWrites, r)
	return nil
}

// isOlderVersion compares resource versions. The empty version stands for the time before the first event.
func isOlderVersion(version, than string) bool {
	if version == "" {
		return than != ""
	}
	order, err := resourceversion.CompareResourceVersion(version, than)
	return err == nil && order < 0
}

// recordResponse records the result of a write of a VIP object. A refusal proves that nothing was written.
func (w *writeExpectations) recordResponse(vip string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var status apierrors.APIStatus
	switch {
	case err == nil, apierrors.IsNotFound(err):
		delete(w.vipsWithLostResponse, vip)
	case !errors.As(err, &status) || status.Status().Code/100 != 4:
		w.vipsWithLostResponse[vip] = true
	}
}

func (w *writeExpectations) hasLostResponse(vip string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.vipsWithLostResponse[vip]
}
