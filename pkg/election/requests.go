package election

import (
	"errors"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ErrConflict is the answer to a write if another speaker wrote first.
var ErrConflict = errors.New("another speaker wrote the Lease first")

// Verb is what a Request asks of the API server.
type Verb int

// Verbs.
const (
	// Get reads the Lease with this name. The answer is nil if the Lease does not exist.
	Get Verb = iota
	// Write creates the Lease if it has no resourceVersion. Otherwise Write updates the Lease if
	// the API server still has the same version.
	Write
	// Delete deletes the Lease if the API server still has the same version.
	Delete
	// Await sends no request. The answer comes when State.Knows the version of the Lease.
	Await
)

// Request is one request to the API server, with the function that handles its answer.
type Request struct {
	Verb  Verb
	Lease *coordinationv1.Lease

	key     string // see State.startRequest; empty for requests that Next did not ask for
	started Instant
	// answered handles the answer, and returns the follow-up request, if any.
	answered answerFunc
}

// answerFunc handles an answer: see State.Answered.
type answerFunc func(now Instant, lease *coordinationv1.Lease, err error) (*Request, error)

// keyRenew is the key of renewals, and keyRecord the key of writes that record a holder by succession. Other requests
// have the name of their Lease as key.
const (
	keyRenew  = "renew"
	keyRecord = "record"
)

const (
	// maxWrites bounds the simultaneous writes of holder Leases. Otherwise a node that takes over
	// thousands of VIPs would keep the API server from renewals. On HTTP/1.1 each write has a
	// connection, and client-go keeps 25 connections (idleConnsPerHost in
	// client-go/transport/cache.go). With more writes, one in four began with a TLS handshake.
	maxWrites = 16
	// retryAfter is the pause after a request that failed.
	retryAfter = 250 * time.Millisecond
	// writeLull is the longest pause between two writes of holder Leases in the same takeover.
	writeLull = 100 * time.Millisecond
)

// requests are the requests under way, by key.
type requests struct {
	underWay map[string]bool
	failedAt map[string]Instant
	// holderWrites counts the writes of holder Leases under way. lastHolderWrite is the end of the
	// last write.
	holderWrites    int
	lastHolderWrite Instant
}

// startRequest adds the request made by prepare to a step. No request is added while a request with the
// same key is under way or failed a moment ago, or while too many holder Leases are being written.
// The decision after the next answer then starts the request if still needed.
func (s *State) startRequest(now Instant, step *Step, key string, prepare func() *Request) {
	tooMany := isHolderLease(key) && s.requests.holderWrites == maxWrites
	if s.requests.underWay[key] || tooMany {
		return
	}
	if failed, ok := s.requests.failedAt[key]; ok && now < failed.Add(retryAfter) {
		step.Wake = min(step.Wake, failed.Add(retryAfter))
		return
	}
	request := prepare()
	request.key = key
	request.started = now
	s.requests.underWay[key] = true
	if isHolderLease(key) {
		s.requests.holderWrites++
	}
	step.Requests = append(step.Requests, request)
}

// Answered handles the answer to a request: the Lease as the API server has it, or an error. The
// error is ErrConflict if the API server refused the request because of the version of the Lease.
// Answered may return a follow-up request, to be sent in the same way.
func (s *State) Answered(
	now Instant, request *Request, lease *coordinationv1.Lease, err error,
) (*Request, error) {
	next, err := request.answered(now, lease, err)
	if next != nil {
		next.key = request.key
		next.started = request.started
		return next, nil
	}
	if request.key != "" {
		s.finishRequest(now, request, err)
	}
	return nil, err
}

// finishRequest records the end of a request from Next.
func (s *State) finishRequest(now Instant, request *Request, err error) {
	key := request.key
	failed := err != nil && !errors.Is(err, ErrConflict)
	writesHeartbeat := key == keyRenew || strings.HasPrefix(key, heartbeatPrefix)
	if failed && writesHeartbeat {
		s.view.FailedAt = max(s.view.FailedAt, request.started)
		if key == keyRenew && s.view.WrittenAt > request.started {
			s.view.LostAt = now
		}
	}
	if isHolderLease(request.key) {
		s.requests.holderWrites--
		s.requests.lastHolderWrite = now
	}
	delete(s.requests.underWay, request.key)
	delete(s.requests.failedAt, request.key)
	if err != nil {
		s.requests.failedAt[request.key] = now
	}
	s.signals.Decide = true
}

// Knows reports whether the speaker knows this version of a Lease or a newer version.
func (s *State) Knows(lease *coordinationv1.Lease) bool {
	known := s.leases[lease.Name]
	return known != nil &&
		versionNumber(known.ResourceVersion) >= versionNumber(lease.ResourceVersion)
}

func getLease(name string, answered answerFunc) *Request {
	lease := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{Name: name}}
	return &Request{Verb: Get, Lease: lease, answered: answered}
}

// copyOrNewLease returns a copy of a Lease to change, or a new Lease if there is none.
func copyOrNewLease(lease *coordinationv1.Lease) *coordinationv1.Lease {
	if lease == nil {
		return &coordinationv1.Lease{}
	}
	return lease.DeepCopy()
}
