package driver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/product"
)

// stopGrace is how long a stopping process may take. It equals the default termination grace
// period of a pod.
const stopGrace = 30 * time.Second

// killGrace is how long it may take until a killed process is gone.
const killGrace = 5 * time.Second

// fault injects or ends a fault.
func (d *Driver) fault(ctx context.Context, kind cluster.FaultKind, target string) error {
	d.change.Lock()
	defer d.change.Unlock()
	whole := map[cluster.FaultKind]func(context.Context) error{
		cluster.APIDown:         d.apiDown,
		cluster.APIUp:           d.apiUp,
		cluster.SlowStore:       d.slowStore,
		cluster.QuickStore:      d.quickStore,
		cluster.FullStore:       func(ctx context.Context) error { return d.alarmStore(ctx, "ACTIVATE") },
		cluster.FreeStore:       func(ctx context.Context) error { return d.alarmStore(ctx, "DEACTIVATE") },
		cluster.Upgrade:         d.upgrade,
		cluster.KillController:  d.killController,
		cluster.StartController: func(context.Context) error { return start(d.controllers) },
	}
	if act, ok := whole[kind]; ok {
		if target != "" {
			return fmt.Errorf("fault %s has no target", kind)
		}
		return act(ctx)
	}
	return d.nodeFault(ctx, kind, target)
}

// nodeFault injects or ends a fault of a node. The node's part of the control plane follows.
func (d *Driver) nodeFault(ctx context.Context, kind cluster.FaultKind, target string) error {
	act, ok := map[cluster.FaultKind]func(context.Context, *node) error{
		cluster.KillSpeaker: onSpeaker(func(s *service) error {
			s.stop(syscall.SIGKILL, killGrace)
			return nil
		}),
		cluster.StopSpeaker:      d.stopSpeaker,
		cluster.ShutDownSpeaker:  onSpeaker((*service).terminate),
		cluster.OrphanSpeaker:    d.orphanSpeaker,
		cluster.StartSpeaker:     d.startSpeaker,
		cluster.FreezeSpeaker:    onSpeaker((*service).freeze),
		cluster.ThawSpeaker:      onSpeaker((*service).thaw),
		cluster.KillRelay:        onRelay(func(s *service) error { s.stop(syscall.SIGKILL, killGrace); return nil }),
		cluster.StopRelay:        onRelay((*service).terminate),
		cluster.RestartKubeProxy: onProxy((*service).restart),
		cluster.StopKubeProxy:    onProxy((*service).terminate),
		cluster.StartKubeProxy:   onProxy((*service).run),
		cluster.RestartCilium:    d.restartCilium,
		cluster.RestartCalico:    d.restartCalico,
		cluster.PowerOff:         d.powerOff,
		cluster.PowerOn:          d.powerOn,
		cluster.Boot:             d.boot,
		cluster.KillPods:         d.killPods,
		cluster.StartPods:        d.startPods,
		cluster.Reconnect:        d.reconnect,
		cluster.CutAPI:           d.cutAPI,
		cluster.CutLAN:           d.cut(cluster.CutLAN),
		cluster.CutSending:       d.cut(cluster.CutSending),
		cluster.CutReceiving:     d.cut(cluster.CutReceiving),
		cluster.CutCarrier:       d.cutCarrier,
		cluster.PinAPI:           d.onMember(d.pinAPI),
		cluster.LeadStore:        d.onMember(d.leadStore),
		cluster.Heal:             d.heal,
	}[kind]
	if !ok {
		return fmt.Errorf("no fault is named %s (lab fault --help)", kind)
	}
	n, err := d.node(target)
	if err != nil {
		return err
	}
	worksWhileOff := kind == cluster.PowerOn || kind == cluster.Boot || kind == cluster.Heal || kind == cluster.PowerOff && n.booting
	if n.off && !worksWhileOff {
		return fmt.Errorf("node %s is powered off: lab fault power-on %s", n.name, n.name)
	}
	err = act(ctx, n)
	if d.config.stacked() {
		err = errors.Join(err, d.settleMembers(ctx))
	}
	return err
}

func onSpeaker(act func(*service) error) func(context.Context, *node) error {
	return onService(speakerOf, act, "no speaker: this lab runs without the product")
}

func onProxy(act func(*service) error) func(context.Context, *node) error {
	return onService(proxyOf, act, "no kube-proxy: this lab runs with --kube-proxy none")
}

// onService returns a function that acts on a process of a node. If the node has no such process,
// the error contains the text none.
func onService(
	name func(node string) string, act func(*service) error, none string,
) func(context.Context, *node) error {
	return func(_ context.Context, n *node) error {
		i := slices.IndexFunc(n.services, func(s *service) bool { return s.name == name(n.name) })
		if i < 0 {
			return fmt.Errorf("node %s has %s", n.name, none)
		}
		return act(n.services[i])
	}
}

// terminate asks the process to stop, like a rollout.
func (s *service) terminate() error {
	s.stop(syscall.SIGTERM, stopGrace)
	return nil
}

// restart stops the process and starts a new one.
func (s *service) restart() error { return errors.Join(s.terminate(), s.run()) }

// proxyOf returns the process name of a node's kube-proxy.
func proxyOf(node string) string { return "kube-proxy-" + node }

func start(services []*service) error {
	var err error
	for _, s := range services {
		if state, _, _ := s.status(); state == frozen {
			err = errors.Join(err, s.thaw())
		}
		err = errors.Join(err, s.run())
	}
	return err
}

// killController kills the leading controller replica. The holder identity of the Lease contains
// its name.
func (d *Driver) killController(ctx context.Context) error {
	lease, err := d.kube.CoordinationV1().Leases(product.Namespace).Get(ctx, product.Controller,
		metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("find the leading controller: read Lease %s: %w",
			product.Controller, err)
	}
	holder := ""
	if lease.Spec.HolderIdentity != nil {
		holder = *lease.Spec.HolderIdentity
	}
	for _, s := range d.controllers {
		if strings.Contains(holder, s.name) {
			s.stop(syscall.SIGKILL, killGrace)
			return nil
		}
	}
	return fmt.Errorf("the holder of Lease %s is %q, which names no controller replica",
		product.Controller, holder)
}

// podsOf returns the pods on a node.
func (d *Driver) podsOf(n *node) []*pod {
	d.mu.Lock()
	defer d.mu.Unlock()
	var pods []*pod
	for _, p := range d.pods {
		if p.node == n {
			pods = append(pods, p)
		}
	}
	return pods
}

// powerOff first cuts the node off, so that dying processes cannot send anything. Then it removes
// everything, including the kernel state.
func (d *Driver) powerOff(ctx context.Context, n *node) error {
	if n.booting {
		n.booting = false
		return errors.Join(d.remote.Unplug(ctx, n.name), d.remote.Delete(ctx, n.name))
	}
	if err := d.silenceMember(ctx, n); err != nil {
		return err
	}
	if err := d.remote.Unplug(ctx, n.name); err != nil {
		return err
	}
	d.killMember(n)
	for _, s := range n.services {
		s.stop(syscall.SIGKILL, killGrace)
	}
	var err error
	for _, p := range d.podsOf(n) {
		p.service.stop(syscall.SIGKILL, killGrace)
		err = errors.Join(err, d.remote.Delete(ctx, p.Name))
	}
	err = errors.Join(err, d.remote.Delete(ctx, n.name))
	d.mu.Lock()
	defer d.mu.Unlock()
	// They went with its kernel's state and its link
	n.off, n.noAPI, n.noCarrier = true, false, false
	return err
}

// killPods ends the servers of a node's pods, unknown to Kubernetes.
func (d *Driver) killPods(_ context.Context, n *node) error {
	for _, p := range d.podsOf(n) {
		p.service.stop(syscall.SIGKILL, killGrace)
	}
	return nil
}

func (d *Driver) startPods(_ context.Context, n *node) (err error) {
	for _, p := range d.podsOf(n) {
		err = errors.Join(err, p.service.run())
	}
	return err
}

// boot starts the kernel of a node, and no program.
func (d *Driver) boot(ctx context.Context, n *node) error {
	if !n.off {
		return fmt.Errorf("node %s is on", n.name)
	}
	if n.booting {
		return nil
	}
	if err := d.addNode(ctx, n); err != nil {
		return err
	}
	n.booting = true
	return d.plugData(ctx, n)
}

// powerOn boots the same machine with the same pods, but without any earlier state.
func (d *Driver) powerOn(ctx context.Context, n *node) error {
	if err := d.boot(ctx, n); err != nil {
		return err
	}
	if err := d.bootMember(n); err != nil {
		return err
	}
	d.mu.Lock()
	n.off, n.booting = false, false
	d.mu.Unlock()
	err := errors.Join(d.updateRoutes(ctx), d.replaceSpeakerPod(ctx, n), d.startBeforeSpeaker(ctx, n), start(n.services))
	if n.plugin != nil {
		err = errors.Join(err, d.awaitPlugin(ctx, n))
	}
	for _, p := range d.podsOf(n) {
		if plugged := d.createPodHost(ctx, p); plugged != nil {
			err = errors.Join(err, plugged)
			continue
		}
		err = errors.Join(err, p.service.run(), d.plugPod(ctx, p))
		if d.config.pluginHasIPAM() {
			err = errors.Join(err, d.writePodStatus(ctx, p))
		}
	}
	return err
}
