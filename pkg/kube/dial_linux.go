package kube

import (
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitRetransmissions ends a connection whose data stay unacknowledged. TCP sends no keepalive meanwhile, and would
// retry for a quarter of an hour. The ping of HTTP/2 comes first.
func limitRetransmissions(_, _ string, raw syscall.RawConn) error {
	const limit = SilenceLimit + 500*time.Millisecond
	var failure error
	err := raw.Control(func(fd uintptr) {
		failure = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
	})
	if errors.Is(failure, unix.ENOPROTOOPT) { // a sandbox that imitates Linux
		return nil
	}
	return errors.Join(err, failure)
}
