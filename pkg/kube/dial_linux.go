package kube

import (
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// limitRetransmissions sets TCP_USER_TIMEOUT, so that the kernel closes a connection whose data is not acknowledged.
// TCP sends no keepalives in that state, and would retransmit for about 15 minutes. The timeout is slightly longer than
// SilenceLimit, so that the HTTP/2 ping detects the failure first.
func limitRetransmissions(_, _ string, raw syscall.RawConn) error {
	const limit = SilenceLimit + 500*time.Millisecond
	var failure error
	err := raw.Control(func(fd uintptr) {
		failure = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(limit.Milliseconds()))
	})
	if errors.Is(failure, unix.ENOPROTOOPT) { // some sandboxed kernels do not support the option
		return nil
	}
	return errors.Join(err, failure)
}
