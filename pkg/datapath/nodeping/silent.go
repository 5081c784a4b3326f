package nodeping

import (
	"context"
	"net/netip"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// IsSilent reports whether a node answers neither pings nor Config.Checks for a second, at any of its addresses. The
// node need not be a target of Watch. The result is false if no ping could be sent. Any goroutine may call IsSilent.
func (p *Pinger) IsSilent(ctx context.Context, node string, addresses []netip.Addr) bool {
	conn, err := p.config.Open()
	if err != nil {
		return false
	}
	defer conn.Close()

	var checks sync.WaitGroup
	defer checks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, addr := range addresses {
		for _, check := range p.config.Checks {
			checks.Go(func() {
				if check(ctx, Path{Node: node}, addr) != Silence {
					cancel()
				}
			})
		}
	}

	anySent := false
	for range checkTimeout / tickEvery {
		for _, addr := range addresses {
			anySent = conn.Send(addr) == nil || anySent
		}
		if !model.Sleep(ctx, tickEvery) || len(conn.Replies()) > 0 {
			return false
		}
	}
	return anySent
}
