// Command standin is a speaker with a fake kernel, for make bench-nodes. It runs beside the control plane, where
// system calls are as fast as on a real node. Its arguments are the name and the address of its Node. The
// address must be local.
//
// It asks nothing on the LAN, and makes no trials of tunnels. Its metrics also count the bytes from the API server.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/speaker/agent"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
)

var lan = netip.MustParsePrefix("10.87.0.0/16")

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "standin:", err)
		os.Exit(1)
	}
}

// run works until the process is killed.
func run(args []string) error {
	if len(args) != 2 {
		return errors.New("pass the name and the address of a Node")
	}
	address, err := netip.ParseAddr(args[1])
	if err != nil {
		return err
	}
	flags, err := agent.ParseFlags("--node-name="+args[0], "--kubeconfig="+os.Getenv("KUBECONFIG"), "--remote-metrics",
		"--metrics-address="+netip.AddrPortFrom(address, setup.SpeakerMetricsPort).String())
	if err != nil {
		return err
	}
	speaker.TuneGC(false)
	ctx := tick.Share(context.Background())
	registry := kube.NewRegistry()
	clients, leases, err := connect(flags.Kube, registry)
	if err != nil {
		return err
	}
	recorder, err := kube.NewEventRecorder(ctx, clients.Core, "fairlead-speaker", flags.Node)
	if err != nil {
		return err
	}
	kernel, forget := fakeKernel(address)
	node, err := agent.New(flags, agent.Machine{
		API:     agent.API{Clients: clients, Leases: leases, Recorder: recorder},
		Network: agent.Network{NewAnnouncer: func(config layer2.Config) datapath.Announcer { return layer2.NewFake(config) }},
		Kernel:  kernel, Registry: registry, ActivityChanged: speaker.TuneGC,
	})
	if err != nil {
		return err
	}
	return node.Serve(ctx, func(ctx context.Context) error {
		wait.Until(forget, time.Minute, ctx.Done())
		return nil
	})
}

// fakeKernel also returns a function that drops the fakes' records of writes.
func fakeKernel(own netip.Addr) (kernel agent.Kernel, forget func()) {
	bytes := own.As4()
	servers, addresses := ipvs.NewFake(), netif.NewFake(netif.Interface{
		Name: "eth0", Up: true, Prefixes: []netip.Prefix{lan}, MAC: append([]byte{2, 0}, bytes[:]...),
	})
	addresses.SetOwn(own)
	return agent.Kernel{
		Clock: election.BootTime, Host: speaker.Host{WatchInterfaces: func(context.Context, func()) {}},
		Datapath: func(announcer datapath.Announcer) datapath.Kernel {
			return datapath.Kernel{Sysctls: sysctl.NewFake(), Table: nftables.NewFake(), IPVS: servers, Addresses: addresses, Announcer: announcer}
		},
	}, func() { servers.Writes(); addresses.Writes() }
}

// connect makes the two sets of clients that a speaker has.
func connect(client kube.ClientConfig, registry prometheus.Registerer) (all, leases *kube.Clients, err error) {
	config, err := client.RESTConfig()
	if err != nil {
		return nil, nil, err
	}
	counting := func(name string) *rest.Config {
		counted, received := kube.RetryWatches(rest.CopyConfig(config)), prometheus.NewCounter(prometheus.CounterOpts{
			Name: "standin_" + name + "_bytes_total", Help: "Bytes from the API server, with HTTP and TLS.",
		})
		registry.MustRegister(received)
		counted.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return countingConn{conn, received}, nil
		}
		return counted
	}
	all, err = kube.NewClients(counting("other"))
	if err != nil {
		return nil, nil, err
	}
	leases, err = kube.NewLeaseClients(counting("lease"))
	return all, leases, err
}

type countingConn struct {
	net.Conn
	received prometheus.Counter
}

func (c countingConn) Read(data []byte) (int, error) {
	n, err := c.Conn.Read(data)
	c.received.Add(float64(n))
	return n, err
}
