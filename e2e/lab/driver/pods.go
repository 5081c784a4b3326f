package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/serve"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// serverTimeout is how long a pod's server may take to start listening.
const serverTimeout = time.Minute

// pod is a host behind a node with a server, and its Pod object.
type pod struct {
	cluster.Pod
	node    *node
	number  int
	service *service
	plugged bool // a plugin has chosen its addresses
}

// addPod creates a pod's host and server, then its Pod object.
func (d *Driver) addPod(ctx context.Context, spec cluster.Pod) (cluster.Pod, error) {
	d.change.Lock()
	defer d.change.Unlock()
	if spec.Namespace == "" {
		spec.Namespace = metav1.NamespaceDefault
	}
	listens, err := serve.ParseListens(spec.Listen)
	if err != nil {
		return spec, err
	}
	n, err := d.node(spec.Node)
	if err != nil {
		return spec, err
	}
	if n.off {
		return spec, fmt.Errorf("node %s is powered off: lab fault power-on %s", n.name, n.name)
	}
	if slices.ContainsFunc(d.hosts(), func(h cluster.Host) bool { return h.Name == spec.Name }) {
		return spec, fmt.Errorf("a host is named %s already: choose another name", spec.Name)
	}
	if d.numbers[n.name] == topology.MaxPods {
		return spec, fmt.Errorf("node %s has had %d pods, and no more addresses: use another node",
			n.name, topology.MaxPods)
	}
	d.numbers[n.name]++
	p := &pod{Pod: spec, node: n, number: d.numbers[n.name]}
	p.Addresses, p.Ready = topology.Addresses(d.config.Families.PodAddresses(n.index, p.number)),
		true
	if err := d.createPodHost(ctx, p); err != nil {
		return spec, errors.Join(err, d.remote.Delete(ctx, spec.Name))
	}
	argv := []string{"lab", "serve", "--name", spec.Name}
	for _, listen := range spec.Listen {
		argv = append(argv, "--listen", listen)
	}
	p.service, err = d.service("pod-"+spec.Name,
		machine.Command{Host: spec.Name, Argv: argv})
	if err == nil {
		err = d.awaitServer(ctx, p)
	}
	if err == nil {
		err = d.createPod(ctx, p, listens)
	}
	if err == nil {
		err = d.plugPod(ctx, p)
	}
	if err == nil {
		err = d.writePodStatus(ctx, p)
	}
	if err != nil {
		return spec, errors.Join(err, d.removePod(ctx, p))
	}
	d.mu.Lock()
	d.pods = append(d.pods, p)
	d.mu.Unlock()
	return p.Pod, nil
}

// createPodHost creates the pod's host and the node's end of the link. With a real plugin the
// host has no link until plugPod.
func (d *Driver) createPodHost(ctx context.Context, p *pod) error {
	f := d.config.Families
	if d.config.hasPlugin() {
		if err := d.addRemote(ctx, topology.BarePodHost(p.Name)); err != nil || !d.config.hasCilium() {
			return err
		}
		return d.do(ctx, p.Name, nil, d.ciliumScript(), "join", d.ciliumGroup(p.node.name))
	}
	if err := d.addRemote(ctx, f.PodHost(p.Name, p.node.index, p.number)); err != nil {
		return err
	}
	return d.remote.Configure(ctx, p.node.name, f.PodNodeNetwork(p.node.index, p.number))
}

// awaitServer waits for the line that the server prints when it listens.
func (d *Driver) awaitServer(ctx context.Context, p *pod) error {
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	return p.service.awaitOutput(ctx)
}

// createPod creates the Pod object. It retries, because a new namespace has no
// service account at first.
func (d *Driver) createPod(ctx context.Context, p *pod, listens []serve.Listen) error {
	no := false
	container := corev1.Container{Name: "server", Image: "lab"}
	names := map[string]bool{}
	for _, l := range listens {
		// The first port of a protocol has its name, so that pods may have other numbers for one name.
		name := l.Protocol
		if names[name] {
			name = fmt.Sprintf("%s-%d", l.Protocol, l.Port)
		}
		names[name] = true
		container.Ports = append(container.Ports, corev1.ContainerPort{
			Name: name, ContainerPort: int32(l.Port), Protocol: corev1.Protocol(l.Transport()),
		})
	}
	object := &corev1.Pod{
		Name: p.Name, Namespace: p.Namespace, Labels: p.Labels,
		Spec: corev1.PodSpec{
			NodeName: p.Node, AutomountServiceAccountToken: &no,
			Containers:                    []corev1.Container{container},
			TerminationGracePeriodSeconds: new(int64),
		},
	}
	pods := d.kube.CoreV1().Pods(p.Namespace)
	_, err := pods.Create(ctx, object, metav1.CreateOptions{})
	for deadline := time.Now().Add(serverTimeout); apierrors.IsForbidden(err) &&
		time.Now().Before(deadline); {
		time.Sleep(100 * time.Millisecond)
		_, err = pods.Create(ctx, object, metav1.CreateOptions{})
	}
	if err != nil {
		return fmt.Errorf("create Pod %s/%s: %w", p.Namespace, p.Name, err)
	}
	return nil
}

// writePodStatus reports a pod as running, with its addresses.
func (d *Driver) writePodStatus(ctx context.Context, p *pod) error {
	status := corev1.PodStatus{Phase: corev1.PodRunning, PodIP: p.Addresses[0].String(), Conditions: conditions(p.Ready)}
	for _, address := range p.Addresses {
		status.PodIPs = append(status.PodIPs, corev1.PodIP{IP: address.String()})
	}
	// K3s's policies find the pods of a node by this address.
	for _, address := range topology.Addresses(d.config.Families.NodeAddresses(p.node.index)) {
		status.HostIPs = append(status.HostIPs, corev1.HostIP{IP: address.String()})
	}
	status.HostIP = status.HostIPs[0].IP

	patch, err := json.Marshal(object{"status": status})
	if err == nil {
		_, err = d.kube.CoreV1().Pods(p.Namespace).Patch(ctx, p.Name, types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	}
	if err != nil {
		return fmt.Errorf("update status of Pod %s/%s: %w", p.Namespace, p.Name, err)
	}
	return nil
}

// conditions returns the conditions that a kubelet would set.
func conditions(ready bool) []corev1.PodCondition {
	status := corev1.ConditionFalse
	if ready {
		status = corev1.ConditionTrue
	}
	now := metav1.Now()
	return []corev1.PodCondition{
		{Type: corev1.PodScheduled, Status: corev1.ConditionTrue, LastTransitionTime: now},
		{Type: corev1.PodInitialized, Status: corev1.ConditionTrue, LastTransitionTime: now},
		{Type: corev1.ContainersReady, Status: status, LastTransitionTime: now},
		{Type: corev1.PodReady, Status: status, LastTransitionTime: now},
	}
}

// setPodReady changes the Ready conditions of a pod.
func (d *Driver) setPodReady(ctx context.Context, name string, ready bool) error {
	d.change.Lock()
	defer d.change.Unlock()
	p, err := d.pod(name)
	if err != nil {
		return err
	}
	if err := d.writePodReady(ctx, p.Pod, ready); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	p.Ready = ready
	return nil
}

func (d *Driver) writePodReady(ctx context.Context, p cluster.Pod, ready bool) error {
	pods := d.kube.CoreV1().Pods(p.Namespace)
	object, err := pods.Get(ctx, p.Name, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read Pod %s/%s: %w", p.Namespace, p.Name, err)
	}
	object.Status.Conditions = conditions(ready)
	if _, err := pods.UpdateStatus(ctx, object, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("update status of Pod %s/%s: %w", p.Namespace, p.Name, err)
	}
	return nil
}

// terminationGrace is longer than any test, because only deletePod ends pods.
const terminationGrace = int64(3600)

// terminatePod deletes a pod with a grace period. Without a kubelet nothing ends the pod, so its
// endpoint stays terminating until deletePod.
func (d *Driver) terminatePod(ctx context.Context, name string) error {
	d.change.Lock()
	defer d.change.Unlock()
	p, err := d.pod(name)
	if err != nil {
		return err
	}
	grace := terminationGrace
	if err := d.kube.CoreV1().Pods(p.Namespace).Delete(ctx, p.Name,
		metav1.DeleteOptions{GracePeriodSeconds: &grace}); err != nil {
		return fmt.Errorf("delete Pod %s/%s: %w", p.Namespace, p.Name, err)
	}
	return nil
}

// deletePod removes a pod's object, server and host.
func (d *Driver) deletePod(ctx context.Context, name string) error {
	d.change.Lock()
	defer d.change.Unlock()
	p, err := d.pod(name)
	if err != nil {
		return err
	}
	if err := d.removePod(ctx, p); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pods = slices.DeleteFunc(d.pods, func(other *pod) bool { return other == p })
	return nil
}

func (d *Driver) removePod(ctx context.Context, p *pod) error {
	err := d.kube.CoreV1().Pods(p.Namespace).Delete(ctx, p.Name,
		metav1.DeleteOptions{GracePeriodSeconds: new(int64)})
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("delete Pod %s/%s: %w", p.Namespace, p.Name, err)
	}
	if p.service != nil {
		p.service.stop(syscall.SIGTERM, time.Second)
		d.mu.Lock()
		d.services = slices.DeleteFunc(d.services, func(s *service) bool { return s == p.service })
		d.mu.Unlock()
	}
	return d.remote.Delete(ctx, p.Name)
}

func (d *Driver) pod(name string) (*pod, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.pods {
		if p.Name == name {
			return p, nil
		}
	}
	return nil, fmt.Errorf("no pod is named %s (lab pod list)", name)
}

func (d *Driver) node(name string) (*node, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var names []string
	for _, n := range d.nodes {
		if n.name == name {
			return n, nil
		}
		names = append(names, n.name)
	}
	return nil, fmt.Errorf("no node is named %q: there are %s", name, strings.Join(names, ", "))
}
