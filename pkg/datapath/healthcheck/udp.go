package healthcheck

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"os"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// udpSilenceTimeout is how long a UDP check that expects no reply waits for an ICMP error before it passes. The
	// error for a closed port arrives after one round trip, which is much shorter in any cluster. Too short a wait
	// would miss the error. With a wait longer than the check's Timeout, the check would always fail.
	udpSilenceTimeout = 500 * time.Millisecond
	// maxReply limits how much of a reply is searched. It is larger than an Ethernet frame.
	maxReply = 4 << 10
)

// checkUDP sends the payload and waits for the expected reply. If the check expects no reply, any
// result except an ICMP error is good.
func checkUDP(ctx context.Context, target model.Target) error {
	conn, err := dialerFor(target).DialUDP(ctx, "udp", netip.AddrPort{}, target.Addr)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	if target.Check.Reply == "" {
		if err := conn.SetReadDeadline(time.Now().Add(udpSilenceTimeout)); err != nil {
			return err
		}
	}
	// When the context ends, interrupt the Read below by setting its deadline to a time in the past.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	defer stop()

	if _, err := conn.Write([]byte(target.Check.Payload)); err != nil {
		return err
	}

	var buffer [maxReply]byte
	n, err := conn.Read(buffer[:])
	switch {
	case target.Check.Reply == "" && errors.Is(err, os.ErrDeadlineExceeded) && ctx.Err() == nil:
		return nil
	case err != nil:
		return err
	case !bytes.Contains(buffer[:n], []byte(target.Check.Reply)):
		return responseError("the backend's reply does not contain the expected text")
	}
	return nil
}
