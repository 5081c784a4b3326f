package netif

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Attributes of RTM_NEWNETCONF, and the size of the header before them (linux/netconf.h).
const (
	netconfForwarding = 2
	netconfRPFilter   = 3
	netconfHeader     = 4
)

// strictAgainAfter is how long WatchRPFilters pauses after it has reported a strict reverse path filter. The pause
// limits the CPU use if another program keeps setting rp_filter=1. With a longer pause, the filter would stay strict
// and drop packets for longer.
const strictAgainAfter = 10 * time.Millisecond

// WatchRPFilters calls notify as soon as a program makes the reverse path filter of a device strict (rp_filter=1),
// until the context ends. On RHEL 9 udev does so for each new device, a moment after Fairlead has set it up.
// WatchRPFilters may miss a change, and must run in the namespace of the Kernel.
func (k *Kernel) WatchRPFilters(ctx context.Context, notify func()) {
	for ctx.Err() == nil {
		watchRPFiltersOnce(ctx, notify)
		model.Sleep(ctx, resubscribeAfter)
	}
}

func watchRPFiltersOnce(ctx context.Context, notify func()) {
	conn, err := netlink.Dial(unix.NETLINK_ROUTE, &netlink.Config{Groups: 1 << (unix.RTNLGRP_IPV4_NETCONF - 1)})
	if err != nil {
		return
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer func() {
		stop()
		_ = conn.Close()
	}()

	for {
		messages, err := conn.Receive()
		if err != nil {
			return
		}
		for _, m := range messages {
			if enablesStrictRPFilter(m) {
				notify()
				time.Sleep(strictAgainAfter)
			}
		}
	}
}

// enablesStrictRPFilter reports whether a message announces a change to rp_filter=1. The message for a new device does not count.
// That message lists all settings, so it is recognized by its forwarding attribute.
func enablesStrictRPFilter(m netlink.Message) bool {
	if m.Header.Type != unix.RTM_NEWNETCONF || len(m.Data) < netconfHeader {
		return false
	}
	attributes := m.Data[netconfHeader:]
	value := attributeOf(attributes, netconfRPFilter)
	return len(value) == 4 && binary.NativeEndian.Uint32(value) == 1 && attributeOf(attributes, netconfForwarding) == nil
}
