// Package agent gives the driver access to the hosts of a machine over the wire protocol. It owns
// the hosts and, as init process of a guest, the guest's mounts. All decisions are made by the
// driver.
package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"strconv"

	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// Port is the agent's port on the uplink address of the fabric.
const Port = 9870

// Config holds the agent's command line options.
type Config struct {
	Families topology.Families
	// Uplink is the interface towards the control plane.
	Uplink string
	// Prefix is the common prefix of the names of its network namespaces.
	Prefix string
}

// Address returns the agent's address for the given families.
func Address(families topology.Families) netip.AddrPort {
	return netip.AddrPortFrom(families.Uplink()[0].Addr(), Port)
}

// Run configures the uplink and serves requests until ctx ends.
func Run(ctx context.Context, config Config) error {
	m := machine.New(config.Prefix)
	if err := m.Adopt(topology.Fabric); err != nil {
		return err
	}
	if err := m.Configure(topology.Fabric, config.Families.UplinkNetwork(config.Uplink)); err !=
		nil {
		return err
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", Address(config.Families).String())
	if err != nil {
		return fmt.Errorf("listen for the driver: %w", err)
	}
	// The driver wakes a guest with datagrams, which nobody needs to read. Without a socket, the kernel would answer
	// each with an ICMP error, and use up the rate limit that the tests' own ICMP errors need.
	wakeUps, err := (&net.ListenConfig{}).ListenPacket(ctx, "udp", Address(config.Families).String())
	if err != nil {
		return fmt.Errorf("listen for the driver's wake-up datagrams: %w", err)
	}
	defer func() { _ = wakeUps.Close() }()
	return wire.Serve(ctx, listener, handlers(m))
}

type hostArgs struct {
	Host    string          `json:"host"`
	Network machine.Network `json:"network,omitzero"`
}

type readyArgs struct {
	Host string `json:"host"`
	URL  string `json:"url"`
}

func handlers(m *machine.Machine) map[string]wire.Handler {
	return map[string]wire.Handler{
		"add": wire.Handle(func(_ context.Context, h machine.Host) (any, error) {
			return nil, m.Add(h)
		}),
		"configure": wire.Handle(func(_ context.Context, a hostArgs) (any, error) {
			return nil, m.Configure(a.Host, a.Network)
		}),
		"delete": wire.Handle(func(_ context.Context, a hostArgs) (any, error) {
			return nil, m.Delete(a.Host)
		}),
		"unplug": wire.Handle(func(_ context.Context, a hostArgs) (any, error) {
			return nil, m.Unplug(a.Host)
		}),
		"ready": wire.Handle(func(ctx context.Context, a readyArgs) (any, error) {
			return nil, m.AwaitReady(ctx, a.Host, a.URL)
		}),
		"rss": wire.Handle(func(_ context.Context, pids []int) (map[string]int64, error) {
			sizes := map[string]int64{}
			for _, pid := range pids {
				sizes[strconv.Itoa(pid)] = machine.RSS(pid)
			}
			return sizes, nil
		}),
		"start": func(_ context.Context, conn *wire.Conn, raw json.RawMessage) (any, error) {
			var command machine.Command
			if err := json.Unmarshal(raw, &command); err != nil {
				return nil, fmt.Errorf("decode command: %w", err)
			}
			return wire.ServeProcess(conn, func(stdio wire.Stdio) (wire.Process, error) {
				return m.Start(command, stdio)
			})
		},
	}
}
