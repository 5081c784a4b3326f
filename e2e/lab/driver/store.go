package driver

import (
	"context"
	"time"
)

// Timing of a slow store. etcd is suspended most of the time, so every write waits for the next
// active moment.
const (
	storeRests = 1950 * time.Millisecond
	storeWorks = 50 * time.Millisecond
)

func (d *Driver) slowStore(context.Context) error {
	if d.resumeStore != nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- d.throttleStore(ctx) }()
	d.resumeStore = func() error {
		cancel()
		return <-ended
	}
	return nil
}

// throttleStore repeatedly suspends and resumes etcd until the context ends.
func (d *Driver) throttleStore(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := d.onStores((*service).freeze); err != nil {
			return err
		}
		pause(ctx, storeRests)
		if err := d.onStores((*service).thaw); err != nil {
			return err
		}
		pause(ctx, storeWorks)
	}
	return nil
}

// onStores acts on all etcd members whose node has power.
func (d *Driver) onStores(act func(*service) error) error {
	for _, m := range d.members {
		err := act(m.etcd)
		if err != nil && !m.etcd.isStopped() {
			return err
		}
	}
	return nil
}

func (d *Driver) quickStore(context.Context) error {
	if d.resumeStore == nil {
		return nil
	}
	quicken := d.resumeStore
	d.resumeStore = nil
	return quicken()
}

func pause(ctx context.Context, long time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(long):
	}
}
