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

// maxCacheLag is how long a requester's reconcile is postponed while the watch events of its last writes are missing.
// If it is too short, a slow watch causes duplicate allocations that must be undone. If it is too long, a lost event
// blocks the requester. Going on is safe, because the API server rejects writes based on an old version.
const maxCacheLag = time.Minute

// The resources that the controller writes for requesters.
const (
	resourceServices = "services"
	resourceVIPs     = "vips"
)

// writeExpectations tracks the controller's writes for each requester until their watch events arrive. A reconcile that
// does not see the writes of the previous one would allocate a second address, or repeat a write. Kubernetes' own
// controllers wait in the same way (KEP-5647), for the resourceVersion of an informer's store. This controller waits
// for its event handlers instead, because they tell the allocator which addresses are in use.
type writeExpectations struct {
	now func() time.Time
	// storeByResource has the informer's store of each resource. It is filled before the informers start.
	storeByResource map[string]cache.Store

	mu                          sync.Mutex
	observedVersionByResource   map[string]string // by resource: the highest resourceVersion that a handler has seen
	lastVIPWriteVersion         string            // the resourceVersion of the controller's last write of a VIP
	unobservedWritesByRequester map[ipam.Requester][]expectedWrite
	// vipsWithUnknownWriteOutcome has the names of the VIP objects for which a write failed with an unknown outcome. The
	// cached object may then be outdated, so the next reconcile writes it even if it looks correct. That write fails
	// with a conflict unless the cached version is the current one.
	vipsWithUnknownWriteOutcome map[string]bool
}

type expectedWrite struct {
	resource, version string
	writtenAt         time.Time
}

func newWriteExpectations(now func() time.Time) *writeExpectations {
	return &writeExpectations{now: now, observedVersionByResource: map[string]string{}, unobservedWritesByRequester: map[ipam.Requester][]expectedWrite{},
		vipsWithUnknownWriteOutcome: map[string]bool{}}
}

// recordWrite records the version of an object that the controller wrote for a requester.
func (w *writeExpectations) recordWrite(r ipam.Requester, resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rewindAfterEtcdRestore(resource)
	w.unobservedWritesByRequester[r] = append(w.unobservedWritesByRequester[r], expectedWrite{resource, version, w.now()})
	if resource == resourceVIPs && isOlderVersion(w.lastVIPWriteVersion, version) {
		w.lastVIPWriteVersion = version
	}
}

// vipEventsTimeout limits waitForVIPEvents. If it is too short, Services with one sharing key may get separate
// addresses. If it is too long, a missing event stalls all workers.
const vipEventsTimeout = time.Second

// waitForVIPEvents waits until the allocator has seen all VIP objects that the controller has written so far, which
// usually takes milliseconds. Otherwise a Service would not find an address to share that another Service got a moment
// ago.
func (w *writeExpectations) waitForVIPEvents() {
	w.mu.Lock()
	defer w.mu.Unlock()
	newest := w.lastVIPWriteVersion
	began := time.Now()
	for isOlderVersion(w.observedVersionByResource[resourceVIPs], newest) && time.Since(began) < vipEventsTimeout {
		w.mu.Unlock()
		time.Sleep(time.Millisecond)
		w.mu.Lock()
	}
	if w.lastVIPWriteVersion == newest {
		w.lastVIPWriteVersion = "" // do not wait for this write again: after an etcd restore, its event never comes
	}
}

// observeEvent records the version of an object in an event.
func (w *writeExpectations) observeEvent(resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isOlderVersion(w.observedVersionByResource[resource], version) {
		w.observedVersionByResource[resource] = version
	}
	w.rewindAfterEtcdRestore(resource)
}

// rewindAfterEtcdRestore lowers the observed resourceVersion if the informer's store has an older one. That happens
// only when etcd was restored from a backup. Without it, new writes would count as already observed. The caller must
// hold w.mu.
func (w *writeExpectations) rewindAfterEtcdRestore(resource string) {
	store, known := w.storeByResource[resource]
	if !known {
		return
	}
	if listed := store.LastStoreSyncResourceVersion(); listed != "" && isOlderVersion(listed, w.observedVersionByResource[resource]) {
		w.observedVersionByResource[resource] = listed
	}
}

// checkWritesObserved returns errStaleCache until the events of all writes for a requester have arrived.
func (w *writeExpectations) checkWritesObserved(r ipam.Requester) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, write := range w.unobservedWritesByRequester[r] {
		if isOlderVersion(w.observedVersionByResource[write.resource], write.version) && w.now().Sub(write.writtenAt) < maxCacheLag {
			return errStaleCache
		}
	}
	delete(w.unobservedWritesByRequester, r)
	return nil
}

// isOlderVersion reports whether the resourceVersion version is older than the resourceVersion than. An empty version
// is older than any other.
func isOlderVersion(version, than string) bool {
	if version == "" {
		return than != ""
	}
	order, err := resourceversion.CompareResourceVersion(version, than)
	return err == nil && order < 0
}

// recordVIPWriteOutcome records whether the outcome of a write of a VIP object is known. A 4xx status proves that nothing was
// written. After any other error, the write may have succeeded.
func (w *writeExpectations) recordVIPWriteOutcome(vip string, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var status apierrors.APIStatus
	switch {
	case err == nil, apierrors.IsNotFound(err):
		delete(w.vipsWithUnknownWriteOutcome, vip)
	case !errors.As(err, &status) || status.Status().Code/100 != 4:
		w.vipsWithUnknownWriteOutcome[vip] = true
	}
}

func (w *writeExpectations) hasUnknownWriteOutcome(vip string) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.vipsWithUnknownWriteOutcome[vip]
}
