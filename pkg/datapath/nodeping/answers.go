package nodeping

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Answers sends four pings, 200 ms apart, and checks for a reply every 20 ms. That is ample, because a host on the LAN
// answers within a millisecond.
const (
	answerPings  = 4
	readsPerPing = 10
	readEvery    = 20 * time.Millisecond
)

// Answers reports whether a host answers pings to an address. A missing route is an error, because it does not show
// that the address is free. Answers needs CAP_NET_RAW.
func Answers(ctx context.Context, addr netip.Addr) (bool, error) {
	socket, err := Open()
	if err != nil {
		return false, err
	}
	defer socket.Close()

	for range answerPings {
		if err := socket.send(addr); err != nil {
			return false, err
		}
		for range readsPerPing {
			if !model.Sleep(ctx, readEvery) {
				return false, ctx.Err()
			}
			if slices.Contains(socket.Replies(), addr) {
				return true, nil
			}
		}
	}
	return false, nil
}
