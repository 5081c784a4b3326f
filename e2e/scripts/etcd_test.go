package scripts

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
)

const (
	// revisionBump is the value for --bump-revision in etcd's guide to disaster recovery.
	revisionBump = 1_000_000_000
	// freshnessWait is how long the API server's cache waits for a version that it does not have yet.
	freshnessWait = 3 * time.Second
)

// backup is a snapshot of etcd.
type backup struct {
	objects map[objectKey]*object
	version int
}

// apiServerRun is the time since the API servers started, which they do after each restore. They know no earlier changes.
type apiServerRun struct {
	restores int
	// version is that of the store at the beginning, and index the length of its history.
	version, historyLength int
}

func (s *store) getCurrentRun() apiServerRun {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.currentRun
}

func (s *store) backUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backup = &backup{maps.Clone(s.objects), s.version}
}

// restore returns to the backup, and ends all watches. Objects have their old versions, also after a bump.
func (s *store) restore(bump bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.backup == nil {
		return errors.New("there is no backup")
	}
	s.objects, s.version = maps.Clone(s.backup.objects), s.backup.version
	s.currentRun.restores++
	if bump {
		s.version += s.currentRun.restores * revisionBump
	}
	s.currentRun.version, s.currentRun.historyLength = s.version, len(s.history)
	s.mayHaveGarbage = true
	s.notify()
	return nil
}

// rejectFutureVersion returns the error for a list that must be newer than the store is.
func (s *store) rejectFutureVersion(version int) *apierrors.StatusError {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version <= s.version {
		return nil
	}
	err := apierrors.NewTimeoutError(fmt.Sprintf("Too large resource version: %d, current: %d", version, s.version), 1)
	err.ErrStatus.Details.Causes = []metav1.StatusCause{{Type: metav1.CauseTypeResourceVersionTooLarge, Message: "Too large resource version"}}
	return err
}

// collectGarbage deletes the objects whose owners are all gone, as kube-controller-manager does.
func (s *store) collectGarbage() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.mayHaveGarbage {
		return
	}
	s.mayHaveGarbage = false
	uids := map[types.UID]bool{"": true} // scripts name owners that they do not create
	for _, o := range s.objects {
		uids[o.GetUID()] = true
	}
	exists := func(owner metav1.OwnerReference) bool { return uids[owner.UID] }
	for k, o := range s.objects {
		if owners := o.GetOwnerReferences(); len(owners) > 0 && !slices.ContainsFunc(owners, exists) {
			s.record(k, watch.Deleted, o.DeepCopy())
		}
	}
}

func (p *scriptRun) restoreEtcd(args []string) error {
	if err := checkOneOf(args[0], "bumped", "unbumped"); err != nil {
		return err
	}
	return p.store.restore(args[0] == "bumped")
}
