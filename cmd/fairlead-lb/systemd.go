package main

import (
	"context"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/fairlead/fairlead/pkg/model/tick"
)

// reportReadiness notifies systemd (sd_notify(3)) as soon as ready returns nil. Without systemd it does nothing.
func reportReadiness(ctx context.Context, ready func() error) error {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return nil
	}
	for range tick.Every(ctx, 100*time.Millisecond, nil) {
		if ready() == nil {
			_, err := daemon.SdNotify(false, daemon.SdNotifyReady)
			return err
		}
	}
	return nil
}
