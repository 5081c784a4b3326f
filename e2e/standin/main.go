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
	"golang.org/x/sync/errgroup"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/liveness"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/speaker"
)

// The defaults of the manifests and of fairlead-speaker.
const (
	namespace              = "fairlead-system"
	metricsPort, signsPort = 7473, 7475
	candidates             = 16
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
	group, ctx := errgroup.WithContext(tick.Share(context.Background()))
	registry := kube.NewRegistry()
	clients, leases, err := connect(registry)
	if err != nil {
		return err
	}
	var agent *speaker.Speaker
	var elector *election.Elector
	name, notify := args[0], func() { agent.Notify() }
	cluster, errCluster := kube.NewCluster(clients, notify)
	recorder, errRecorder := kube.NewEventRecorder(ctx, clients.Core, "fairlead-speaker", name)
	ops, errOps := kube.ListenOps(kube.OpsConfig{Address: netip.AddrPortFrom(address, metricsPort).String(), Gatherer: registry})
	if err := errors.Join(errCluster, errRecorder, errOps); err != nil {
		return err
	}
	peers := liveness.New(liveness.Config{
		Node: name, Port: signsPort, Clock: election.BootTime,
		Addresses: cluster.PeerAddresses(name),
		Reply:     func(peer string) election.LivenessMessage { return elector.LivenessReply(peer) },
		CheckAPI:  func() { elector.CheckAPI() }, Notify: func() { elector.Decide() },
	})
	elector = election.New(election.Config{
		Node: name, Namespace: namespace, Client: leases.Core, Timing: election.DefaultTiming(),
		Clock: election.BootTime, Notify: notify, Liveness: peers, MayRest: true,
		Transform: kube.StripManagedFields, Metrics: election.NewMetrics(registry),
	})
	kernel, forget := fakeKernel(address)
	agent = speaker.New(speaker.Config{
		Node: name, Cluster: cluster, Elector: elector, Recorder: recorder, Kernel: kernel,
		Roster: speaker.NewRosterConfig(elector, candidates), Metrics: speaker.NewMetrics(registry),
		WatchInterfaces: func(context.Context, func()) {}, RestChanged: speaker.FitHeap,
	})
	group.Go(func() error { wait.Until(forget, time.Minute, ctx.Done()); return nil })
	for _, job := range []func(context.Context) error{ops.Run, peers.Run, agent.Run} {
		group.Go(func() error { return job(ctx) })
	}
	return group.Wait()
}

// fakeKernel also returns a function that drops the fakes' records of writes.
func fakeKernel(own netip.Addr) (kernel datapath.Kernel, forget func()) {
	bytes := own.As4()
	servers, addresses := ipvs.NewFake(), netif.NewFake(netif.Interface{
		Name: "eth0", Up: true, Prefixes: []netip.Prefix{lan}, MAC: append([]byte{2, 0}, bytes[:]...),
	})
	addresses.SetOwn(own)
	return datapath.Kernel{
		Sysctls: sysctl.NewFake(), Table: nftables.NewFake(), IPVS: servers, Addresses: addresses,
		Announcer: layer2.NewFake(layer2.Config{}),
	}, func() { servers.Writes(); addresses.Writes() }
}

// connect makes the two sets of clients that a speaker has.
func connect(registry prometheus.Registerer) (all, leases *kube.Clients, err error) {
	client := kube.ClientConfig{Kubeconfig: os.Getenv("KUBECONFIG"), UserAgent: "fairlead-speaker"}
	client.Defaults()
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
