package guest

import (
	"context"
	"fmt"
	"time"

	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// wakeInterval limits how long a packet can wait in the tap device.
const wakeInterval = 50 * time.Millisecond

// keepAwake sends small datagrams from host to the guest until ended is closed. User-Mode Linux sometimes leaves a
// packet in the tap device until the next one arrives. If that packet is a SYN, a client with a short timeout fails
// although nothing is wrong with the product.
func keepAwake(ctx context.Context, m *machine.Machine, host string, families topology.Families, ended <-chan struct{}) error {
	conn, err := m.Dial(ctx, host, "udp", agent.Address(families).String())
	if err != nil {
		return fmt.Errorf("open the socket that wakes the guest: %w", err)
	}
	go func() {
		defer func() { _ = conn.Close() }()
		ticker := time.NewTicker(wakeInterval)
		defer ticker.Stop()
		for {
			select {
			case <-ended:
				return
			case <-ticker.C:
				_, _ = conn.Write([]byte{0}) // A lost datagram only delays the next wake-up.
			}
		}
	}()
	return nil
}
