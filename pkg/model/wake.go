package model

import (
	"context"
	"time"
)

// Wake signals the goroutine that reads a buffered channel. It never blocks: if a signal is already pending, that one
// is enough.
func Wake(signal chan<- struct{}) {
	select {
	case signal <- struct{}{}:
	default:
	}
}

// Sleep waits for a time. It returns false if the context ends first.
func Sleep(ctx context.Context, duration time.Duration) bool { return AwaitWake(ctx, nil, duration) }

// AwaitWake waits until the channel is signaled or the limit has passed. It returns false if the context ends first.
func AwaitWake(ctx context.Context, signal <-chan struct{}, limit time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-signal:
	case <-time.After(limit):
	}
	return true
}
