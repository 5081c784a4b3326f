package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/fairlead/fairlead/pkg/model/tick"
)

// reportReadiness notifies systemd (sd_notify(3)) as soon as ready returns nil. socket is the value of NOTIFY_SOCKET,
// and is empty when not running under systemd.
func reportReadiness(ctx context.Context, socket string, ready func() error) error {
	if socket == "" {
		return nil
	}
	for range tick.Every(ctx, 100*time.Millisecond, nil) {
		if ready() == nil {
			return sendReady(socket)
		}
	}
	return nil
}

func sendReady(socket string) error {
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return fmt.Errorf("connect to NOTIFY_SOCKET: %w", err)
	}
	defer func() { _ = conn.Close() }() // Write sends the datagram at once, so an error from Close loses no data
	_, err = conn.Write([]byte("READY=1"))
	return err
}
