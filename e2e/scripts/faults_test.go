package scripts

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// nodeNamed returns the node with a name, or the holder of an address.
func (w *world) nodeNamed(name string) (*node, error) {
	vip, _ := netip.ParseAddr(name) // no node has the zero address
	if i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.name == name || n.answersARPFor(vip) }); i >= 0 {
		return w.nodes[i], nil
	}
	return nil, fmt.Errorf("there is no node %s", name)
}

// nodeCommand makes a command whose first argument is a node.
func (p *scriptRun) nodeCommand(usage string, run func(n *node, args []string) error) command {
	return silentCommand("NODE"+usage, func(args []string) error {
		n, err := p.nodeNamed(args[0])
		if err != nil {
			return err
		}
		return run(n, args[1:])
	})
}

// nodeFieldCommand makes a command that only changes a node's fields.
func (p *scriptRun) nodeFieldCommand(usage string, change func(n *node, args []string)) command {
	return p.nodeCommand(usage, func(n *node, args []string) error {
		p.changeAndNotify(func() { change(n, args) })
		return nil
	})
}

// kernelFieldCommand makes a command that changes fields which the node's kernel follows.
func (p *scriptRun) kernelFieldCommand(usage string, change func(n *node, args []string)) command {
	return p.nodeFieldCommand(usage, func(n *node, args []string) {
		change(n, args)
		n.kernel.syncWithNode(n)
	})
}

func checkOneOf(word string, words ...string) error {
	if !slices.Contains(words, word) {
		return fmt.Errorf("%q: write one of %v", word, words)
	}
	return nil
}

func (p *scriptRun) faultCommands() map[string]command {
	all := map[string]command{
		"kill":         p.nodeCommand("", func(n *node, _ []string) error { n.kill(); return nil }),
		"stop":         p.nodeCommand(" [shutdown]", p.stopSpeaker),
		"start":        p.nodeCommand(" [Release]", p.startSpeaker),
		"freeze":       p.nodeFieldCommand("", func(n *node, _ []string) { n.speaker.frozen = true }),
		"thaw":         p.nodeFieldCommand(" [tickles]", thaw),
		"poweroff":     p.nodeCommand("", p.powerOff),
		"boot":         p.nodeFieldCommand("", func(n *node, _ []string) { n.kernel, n.cuts = newKernel(n), []string{"pods"} }),
		"data-network": silentCommand("", func([]string) error { p.twoNetworks = true; return nil }),
		"cut":          p.nodeCommand(" PATH", p.cut),
		"heal": p.nodeFieldCommand(" [PATH]", func(n *node, args []string) {
			n.cuts = slices.DeleteFunc(n.cuts, func(path string) bool { return len(args) == 0 || path == args[0] })
			n.dropStep = ""
			n.kernel.addresses.SetInterfaces(n.links()...)
		}),
		"drop":        p.nodeFieldCommand(" STEP", func(n *node, args []string) { n.dropStep = model.ProbeStep(args[0]) }),
		"skew":        p.nodeFieldCommand(" TIME", func(n *node, args []string) { n.clockSkew = must(time.ParseDuration(args[0])) }),
		"lag":         p.nodeFieldCommand(" RESOURCE TIME", func(n *node, args []string) { n.watchLags[args[0]] = must(time.ParseDuration(args[1])) }),
		"lack":        p.kernelFieldCommand(" [SCHEDULER...]", func(n *node, args []string) { n.missingModules = args }),
		"refuse-ipvs": p.kernelFieldCommand(" [no-longer]", func(n *node, args []string) { n.ipvsRefuses = len(args) == 0 }),
		"noloop":      p.kernelFieldCommand("", func(n *node, _ []string) { n.noPolicyLoop = true }),
		"own":         p.kernelFieldCommand(" ADDRESS", func(n *node, args []string) { n.unlistedAddresses = []netip.Addr{netip.MustParseAddr(args[0])} }),
		"relay":       p.nodeCommand(" [PROBLEM]", setRelay),
		"kube-ipvs0":  p.kernelFieldCommand(" [gone]", func(n *node, args []string) { n.proxyUsesIPVS = len(args) == 0 }),
		"damage":      p.nodeCommand(" LAYER", damageKernelState),
		"hostport": p.kernelFieldCommand(" [FRONTEND...]", func(n *node, args []string) {
			n.hostPorts = nil
			for _, arg := range args {
				n.hostPorts = append(n.hostPorts, must(parseFrontend(arg)))
			}
		}),
		"connections": p.nodeFieldCommand(" FRONTEND BACKEND COUNT", func(n *node, args []string) {
			n.kernel.ipvs.Connect(must(parseFrontend(args[0])), netip.MustParseAddrPort(args[1]), must(strconv.Atoi(args[2])))
		}),
	}
	maps.Copy(all, p.clusterFaultCommands())
	maps.Copy(all, p.handoverFaultCommands())
	return all
}

// clusterFaultCommands are faults of anything but a node.
func (p *scriptRun) clusterFaultCommands() map[string]command {
	altering := func(usage string, change func(args []string) error) command {
		return silentCommand(usage, func(args []string) (err error) {
			p.changeAndNotify(func() { err = change(args) })
			return err
		})
	}
	return map[string]command{
		"api": altering("STATE [TIME]", func(args []string) (err error) {
			p.apiDown, p.writeDelay = args[0] == "down", 0
			p.store.full.Store(args[0] == "full")
			if args[0] == "slow" {
				p.writeDelay, err = time.ParseDuration(args[len(args)-1])
			}
			return errors.Join(err, checkOneOf(args[0], "up", "down", "full", "slow"))
		}),
		"control-planes": altering("NODE...", func(args []string) error {
			for _, name := range args {
				n, err := p.nodeNamed(name)
				if err != nil {
					return err
				}
				p.controlPlaneNodes = append(p.controlPlaneNodes, n)
			}
			return nil
		}),
		"stale-watches": altering("TIME", func(args []string) error {
			lasts, err := time.ParseDuration(args[0])
			p.watchesStaleUntil = time.Now().Add(lasts)
			time.AfterFunc(lasts, p.notify)
			return err
		}),
		"router-password": altering("PASSWORD", func(args []string) error {
			p.router.password = args[0]
			return nil
		}),
		"router": altering("STATE", func(args []string) error {
			p.router.down, p.router.rejectsRoutes = args[0] == "down", args[0] == "refuses"
			return checkOneOf(args[0], "up", "down", "refuses")
		}),
		"flags": altering("[FLAG...]", func(args []string) error {
			p.flags = args
			return nil
		}),
		"candidates": altering("NUMBER", func(args []string) (err error) {
			p.candidates, err = strconv.Atoi(args[0])
			return err
		}),
		"lose": altering("SHARE DELAY", func(args []string) error {
			p.loss, p.jitter = must(strconv.ParseFloat(args[0], 64)), must(time.ParseDuration(args[1]))
			return nil
		}),
		"stranger": altering("[ADDRESS...]", func(args []string) error {
			p.foreignAddresses = addressSet(args)
			return nil
		}),
		"silent": altering("[ADDRESS...]", func(args []string) error {
			p.silentBackends = addressSet(args)
			return nil
		}),
		"policy": altering("[ADDRESS...]", func(args []string) error {
			p.podsWithPolicy = addressSet(args)
			return nil
		}),
		"rule": altering("[ADDRESS...]", func(args []string) error {
			p.firewalledAddresses = addressSet(args)
			return nil
		}),
		"kill-controller": silentCommand("", func([]string) error {
			p.startController()
			p.advanceTime(time.Second)
			p.controllers[slices.IndexFunc(p.controllers, (*process).isRunning)].kill()
			return nil
		}),
	}
}

func addressSet(texts []string) map[netip.Addr]bool {
	set := map[netip.Addr]bool{}
	for _, text := range texts {
		set[netip.MustParseAddr(text)] = true
	}
	return set
}

const podFormat = `{apiVersion: v1, kind: Pod, spec: {nodeName: %[1]s}, status: {phase: Running}, metadata: {
  name: speaker-%[1]s, namespace: fairlead-system, deletionTimestamp: %[2]s,
  ownerReferences: [{kind: DaemonSet, name: fairlead-speaker, controller: true}]}}`

// terminate sends SIGTERM to a speaker. Its pod is being deleted unless the node shuts down.
func (p *scriptRun) terminate(n *node, shutdown bool) error {
	deleted := time.Now().UTC().Format(`"` + time.RFC3339 + `"`)
	if shutdown {
		deleted = "null"
	}
	defer n.speaker.stop()
	return p.createOrMerge(fmt.Appendf(nil, podFormat, n.name, deleted))
}

// stopSpeaker waits for the end of the speaker, as kubelet does.
func (p *scriptRun) stopSpeaker(n *node, args []string) error {
	if err := p.terminate(n, len(args) > 0); err != nil {
		return err
	}
	for end := time.Now().Add(30 * time.Second); n.speaker.isRunning(); p.advanceTime(step) {
		if time.Now().After(end) {
			return errors.New("the speaker has not ended within its grace period")
		}
	}
	return nil
}

func (p *scriptRun) startSpeaker(n *node, args []string) error {
	if n.speaker.isRunning() {
		return fmt.Errorf("the speaker of %s still runs", n.name)
	}
	p.changeAndNotify(func() {
		if n.kernel == nil {
			n.kernel = newKernel(n)
		}
	})
	n.start(model.Map(args, func(policy string) string { return "--on-api-outage=" + policy })...)
	return nil
}

func (p *scriptRun) powerOff(n *node, _ []string) error {
	p.locked(func() { p.failAPIServer(n) })
	p.changeAndNotify(func() { n.cuts = []string{"lan"} }) // the router hears no end of the session
	n.kill()
	p.changeAndNotify(func() { n.kernel, n.cuts = nil, nil })
	return nil
}

func (p *scriptRun) cut(n *node, args []string) error {
	p.changeAndNotify(func() {
		n.cuts = append(n.cuts, args[0])
		n.kernel.addresses.SetInterfaces(n.links()...)
	})
	return checkOneOf(args[0], "api", "lan", "carrier", "in", "out", "port", "ping", "ping4", "tcp", "gateway",
		"data", "data-carrier", "overlay", "pods", "hosts")
}

// thaw lets a speaker go on, or only its tickles: after a stall any goroutine may be the first.
func thaw(n *node, args []string) {
	onlyTickles := len(args) > 0
	n.speaker.frozen, n.speaker.ticklesWhileFrozen = onlyTickles, onlyTickles
}

func setRelay(n *node, args []string) error {
	n.relay.SetProblem(model.RelayProblem(append(args, "")[0]))
	n.speaker.agent.Notify()
	return nil
}

// damageKernelState plays another program of the node.
func damageKernelState(n *node, args []string) (err error) {
	switch k := n.kernel; args[0] {
	case "nft":
		k.tableDeleted.Store(true)
		k.table.Vanish()
	case "conntrack":
		n.locked(func() { k.connections.remove(func(e tableEntry) bool { return e.Passed }) })
	case "addresses":
		k.addresses.Expire(must(k.addresses.Bound())...)
	case "ipvs":
		for _, frontend := range must(k.ipvs.Frontends()) {
			must(k.ipvs.Apply([]ipvs.Change{{Op: ipvs.DeleteService, Frontend: frontend}}))
		}
	}
	return checkOneOf(args[0], "nft", "addresses", "ipvs", "conntrack")
}
