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

// maxCacheLag is how long the reconcile of an object waits for the watch events of the controller's last writes for
// that object. If it is too short, a slow watch causes duplicate allocations that must be undone. If it is too long, a
// lost event blocks the object. Reconciling after this time is safe, because the API server rejects writes that are
// based on an old version.
const maxCacheLag = time.Minute

// These are the resources whose writes writeExpectations tracks.
const (
	resourceServices = "services"
	resourceVIPs     = "vips"
)

// writeExpectations tracks the controller's writes until their watch events arrive. The writes are grouped by
// requester: the Service, ConfigMap or reservation that was being reconciled. Without this, a reconcile could miss the
// writes of the previous one, and allocate a second address or repeat a write.
//
// Kubernetes' own controllers wait until the informer's store has the write (KEP-5647). This controller waits until its
// event handlers have run, because they tell the allocator which addresses are in use.
type writeExpectations struct {
	now func() time.Time
	// storeByResource has the informer's store of each resource. It is filled before the informers start.
	storeByResource map[string]cache.Store

	mu sync.Mutex
	// observedVersionByResource holds the highest resourceVersion that an event handler has seen for each resource.
	observedVersionByResource map[string]string
	// lastVIPWriteVersion is the resourceVersion of the controller's last write of a VIP.
	lastVIPWriteVersion         string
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

// recordWrite records the resourceVersion of an object that the controller has just written. The next reconcile of r
// waits until the watch has delivered that version.
func (w *writeExpectations) recordWrite(r ipam.Requester, resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rewindAfterEtcdRestore(resource)
	w.unobservedWritesByRequester[r] = append(w.unobservedWritesByRequester[r], expectedWrite{resource, version, w.now()})
	if resource == resourceVIPs && isOlderVersion(w.lastVIPWriteVersion, version) {
		w.lastVIPWriteVersion = version
	}
}

// vipEventsTimeout is how long a reconcile waits for the watch events of recently written VIPs. If it is too short, a
// Service may not see a VIP that it should share, and get a separate address. If it is too long, a missing event stalls
// all workers.
const vipEventsTimeout = time.Second

// waitForVIPEvents waits until the allocator has seen all VIP objects that the controller has written so far, which
// usually takes milliseconds. Without the wait, a Service that should share the address of another Service could miss
// that Service's new VIP.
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
		// Do not wait for this write a second time. If etcd was restored from a backup, its event never comes.
		w.lastVIPWriteVersion = ""
	}
}

// observeEvent records that an event handler has seen an object with the given resourceVersion.
func (w *writeExpectations) observeEvent(resource, version string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if isOlderVersion(w.observedVersionByResource[resource], version) {
		w.observedVersionByResource[resource] = version
	}
	w.rewindAfterEtcdRestore(resource)
}

// rewindAfterEtcdRestore lowers the observed resourceVersion to that of the informer's store, if the store's is older.
// That happens only when etcd was restored from a backup. New writes then get low resourceVersions, and would wrongly
// count as already observed. The caller must hold w.mu.
func (w *writeExpectations) rewindAfterEtcdRestore(resource string) {
	store, known := w.storeByResource[resource]
	if !known {
		return
	}
	if listed := store.LastStoreSyncResourceVersion(); listed != "" && isOlderVersion(listed, w.observedVersionByResource[resource]) {
		w.observedVersionByResource[resource] = listed
	}
}

// checkWritesObserved returns errStaleCache until the watch has delivered all writes that the controller made for r, or
// until those writes are older than maxCacheLag.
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

// isOlderVersion reports whether the first resourceVersion is older than the second. An empty version is older than any
// other.
func isOlderVersion(version, than string) bool {
	if version == "" {
		return than != ""
	}
	order, err := resourceversion.CompareResourceVersion(version, than)
	return err == nil && order < 0
}

// recordVIPWriteOutcome records whether the outcome of a write of a VIP object is known. A 4xx status proves that
// nothing was written. After any other error, the write may have succeeded.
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
