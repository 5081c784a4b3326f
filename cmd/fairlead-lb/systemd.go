package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/fairlead/fairlead/pkg/model/tick"
)

// reportReadiness tells systemd at a socket as soon as ready returns nil (sd_notify(3)). Without systemd the socket is "".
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
	defer func() { _ = conn.Close() }() // a datagram is not buffered
	_, err = conn.Write([]byte("READY=1"))
	return err
}
