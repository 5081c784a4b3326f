package tickle

import (
	"context"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// eventQueue collects events, such as VIP moves, while its handler is busy, and then passes them to the handler together.
// That way the handler reads the kernel's connection table once for many VIPs. The zero value is an empty queue.
type eventQueue[T any] struct {
	mu     sync.Mutex
	events []T
	wake   chan struct{} // nil until run starts
}

func (q *eventQueue[T]) add(events ...T) {
	if len(events) == 0 {
		return
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.events = append(q.events, events...)
	model.Wake(q.wake)
}

func (q *eventQueue[T]) take() []T {
	q.mu.Lock()
	defer q.mu.Unlock()
	events := q.events
	q.events = nil
	return events
}

func (q *eventQueue[T]) handlePending(ctx context.Context, handler func(context.Context, []T)) {
	if events := q.take(); len(events) > 0 {
		handler(ctx, events)
	}
}

func (q *eventQueue[T]) run(ctx context.Context, handler func(context.Context, []T)) {
	q.mu.Lock()
	q.wake = make(chan struct{}, 1)
	q.mu.Unlock()

	q.handlePending(ctx, handler)
	for {
		select {
		case <-ctx.Done():
			return
		case <-q.wake:
			q.handlePending(ctx, handler)
		}
	}
}

const (
	// maxHoldBack is how long tickles wait for a node or backend that could answer the clients. It must exceed the five
	// minutes after which Kubernetes replaces the pods of a dead node.
	maxHoldBack  = 10 * time.Minute
	pollInterval = time.Second
)

// pollUntil polls until the condition is true, the context ends, or maxHoldBack has passed. It polls at least once.
func pollUntil(ctx context.Context, condition func() bool) {
	end := time.Now().Add(maxHoldBack)
	for !condition() && ctx.Err() == nil && time.Now().Before(end) {
		model.Sleep(ctx, pollInterval)
	}
}
