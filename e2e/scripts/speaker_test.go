package scripts

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/datapath/tunnelprobe"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/election/liveness"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/speaker"
)

const speakerPort = 7475

// speakerFlags are the flags of the speakers that start from now on.
type speakerFlags struct {
	failoverTimeout     time.Duration
	noConflictDetection bool
}

func (f *speakerFlags) parse(args []string) error {
	set := flag.NewFlagSet("flags", flag.ContinueOnError)
	set.DurationVar(&f.failoverTimeout, "failover-timeout", 0, "")
	set.BoolVar(&f.noConflictDetection, "no-conflict-detection", false, "")
	return set.Parse(args)
}

// program is a speaker, put together as in cmd/fairlead-speaker.
type program struct {
	*process
	agent     *speaker.Speaker
	cluster   *kube.Cluster
	elector   *election.Elector
	announcer *layer2.Announcer
	peers     *liveness.Monitor
	trials    *tunnelprobe.Prober
	registry  *prometheus.Registry
	socket    *socket // guarded by mu
}

// clock is the node's clock since boot. Each node has another.
func (n *node) clock() election.Instant {
	return election.Instant(time.Since(time.Date(2000, 1, 1-n.number, 0, 0, 0, 0, time.UTC)))
}

// start starts a speaker.
func (n *node) start(policy election.Policy) {
	process, ctx := n.spawn(n.name, n)
	p := &program{process: process, registry: prometheus.NewRegistry()}
	clients, notify := p.clients(), func() { p.agent.Notify() }
	p.cluster = must(kube.NewCluster(clients, notify))
	p.announcer = layer2.NewOnWire(layer2.Config{
		Allowed: func(addr netip.Addr) bool { return p.agent.MayAnnounce(addr) },
		Seen:    func(s model.AddressClaim) { p.agent.HandleAddressClaim(s) },
		Holder:  func(b model.Binding) (string, bool) { return p.agent.HolderMAC(b) },
		Ignores: func(mac string) bool { return p.agent.IgnoresHost(mac) },
	}, must(net.ParseMAC(n.mac)), p.sendFrame)
	p.connect(notify)
	flags := n.flags
	p.elector = election.New(election.Config{
		Node: n.name, Namespace: namespace, Client: clients.Core, Timing: election.DefaultTiming().WithFailoverTimeout(flags.failoverTimeout), Policy: policy,
		Clock: n.clock, Notify: notify, Liveness: freezable{p.peers, process}, Search: p.search,
		Witness: p.witness,
		Metrics: election.NewMetrics(p.registry), MayRest: n.candidates > 0,
	})
	k, inherit := n.kernel, p.elector.Inherit
	if policy == election.Release {
		inherit = nil
	}
	p.agent = speaker.New(speaker.Config{
		Node: n.name, Cluster: p.cluster, Elector: p.elector, Recorder: p, TunnelProber: p.trials,
		Roster: speaker.NewRosterConfig(p.elector, n.candidates), ProxyRelay: &n.relay, NoConflictDetection: func() bool { return flags.noConflictDetection },
		Kernel: datapath.Kernel{
			Sysctls: sysctl.NewFake(), Table: k.table, IPVS: k.servers, Addresses: timed{k.addresses, k, process},
			Announcer: p.announcer,
		},
		WatchInterfaces: k.addresses.Watch, Clock: n.clock, Probe: p.probe, Metrics: speaker.NewMetrics(p.registry),
		MissingModule: n.lack, BlockedVIPs: n.blockers, SourceIP: n.sourceIP, Gateways: n, Pinger: p.newPinger(notify),
		BGP: &speaker.BGP{
			Peers: kube.NewBGPPeers(clients, namespace, notify), Router: &session{process: process, notify: notify}, Network: n,
		},
		WhyStopped: func(ctx context.Context) model.StopReason {
			return kube.WhyStopped(ctx, clients.Core, namespace, n.name)
		},
		Liveness: liveness.NewReporter(liveness.ReporterConfig{
			Port: speakerPort, PeerLiveness: p.peers.PeerLiveness, Status: p.elector.Status, Clock: n.clock, Notify: notify,
		}, p.registry),
		Version: "scripts", Inherit: inherit, HeardProbe: p.elector.HeardProbe, GatewayTo: n.gatewayTo, Counters: counterReader{k, process},
		KeepVIPs: func(ctx context.Context, alone bool) bool { return alone || !p.cluster.InMaintenance(ctx, n.name) },
		Removed:  func() bool { return !p.runs() },
	})
	n.locked(func() { n.speaker = p })
	answering, stop := context.WithCancel(context.WithoutCancel(ctx))
	n.running.Go(func() { p.ended(p.peers.Run(answering)) })
	n.running.Go(func() {
		defer stop()
		p.ended(p.agent.Run(ctx))
		p.thawed()
		if p.runs() {
			n.kill()
		}
	})
}

// connect makes the signs of life and the trials of tunnels.
func (p *program) connect(notify func()) {
	n := p.node
	p.peers = liveness.New(liveness.Config{
		Node: n.name, Port: speakerPort, Clock: n.clock, Listen: p.listen, Fallback: n.own[0],
		Addresses: func() map[string]netip.Addr {
			all := map[string]netip.Addr{}
			for _, node := range p.cluster.Nodes() {
				all[node.Name] = kube.NodeAddresses(node)[0]
			}
			return all
		},
		Reply:    func(peer string) election.LivenessMessage { return p.elector.LivenessReply(peer) },
		CheckAPI: func() { p.elector.CheckAPI() },
		Notify:   func() { p.elector.Decide() },
		OnNote:   func(peer string, note json.RawMessage) { p.trials.HandleMessage(peer, note) },
	})
	steps := []model.ProbeStep{model.StepArrived, model.StepDecapsulated, model.StepRouted, model.StepAdmitted, model.StepAnswered}
	p.trials = tunnelprobe.New(tunnelprobe.Config{
		Node: n.name, Port: speakerPort, SendMessage: p.peers.SendNote, Send: func([]byte) error { return nil },
		ProbePassed: func(at model.ProbeStep, _ uint32) (passed bool, err error) {
			n.locked(func() {
				passed = n.drops == "" || slices.Index(steps, at) < slices.Index(steps, n.drops) ||
					at == model.StepAnswered && n.drops != at // an answer belongs to the trial of another node
			})
			return passed, nil
		},
		Route: func(to netip.Addr) (int, netip.Addr) {
			if i := slices.IndexFunc(lanNetworks, func(p netip.Prefix) bool { return p.Contains(to) }); i >= 0 {
				return model.EthernetMTU, n.own[i]
			}
			return 0, netip.Addr{}
		},
		Changed: notify, Failed: func() { p.agent.InvalidateKernel() },
	})
}

// search asks on the LAN for the VIPs of a silent holder.
func (p *program) search(ctx context.Context, vips []string) (election.Answers, error) {
	var bindings []model.Binding
	for _, name := range vips {
		addr := must(viprequest.ParseVIPName(name))
		bindings = append(bindings, model.Binding{Addr: addr, Interface: p.linkOf(addr)})
	}
	sightings, err := p.announcer.Search(ctx, bindings)
	users := map[string]model.AddressClaim{}
	for addr, sighting := range sightings {
		users[viprequest.VIPName(addr)] = sighting
	}
	return speaker.Answers(vips, users, err), err
}

// witness asks the router by ARP.
func (p *program) witness(ctx context.Context, link string, peers []netip.Addr) (answers bool, err error) {
	p.locked(func() {
		answers = (p.node.sendsOn(link) && p.node.receivesOn(link) || slices.Contains(p.node.cuts, "hosts")) && !p.router.down
		answers = answers || slices.ContainsFunc(peers, func(peer netip.Addr) bool {
			return p.node.linkOf(peer) == cmp.Or(link, lanInterface) && p.hostOf(peer) != nil && p.node.reaches(peer) == nil
		})
	})
	if !answers {
		return false, sleep(ctx, 155*time.Millisecond)
	}
	return true, sleep(ctx, 5*time.Millisecond)
}

// freezable holds a frozen process before its next decision and its next reconcile.
type freezable struct {
	*liveness.Monitor
	process *process
}

func (f freezable) PeerLiveness() map[string]election.PeerLiveness {
	f.process.thawed()
	return f.Monitor.PeerLiveness()
}
