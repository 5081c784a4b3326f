package driver

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	authv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/product"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

const (
	// tokenLifetime is longer than any run.
	tokenLifetime = 7 * 24 * time.Hour
	// applyAttempts allows retries, because the API server may not serve a new CRD at the first
	// attempt.
	applyAttempts = 5
	// readyTimeout is how long a process of the product may take to become ready.
	readyTimeout = 3 * time.Minute
)

// workload is a workload of the product as stored in the API server.
type workload struct {
	name     string
	template corev1.PodTemplateSpec
	kube     string
	volumes  map[string]string
}

// checkProduct finds problems early that would otherwise stop the installation late.
func (d *Driver) checkProduct() error {
	if !exists(d.config.Manifests) {
		return fmt.Errorf("no manifests at %s: give them by --manifests, or --product none",
			d.config.Manifests)
	}
	for _, name := range []string{product.Controller, product.Speaker} {
		if path := filepath.Join(d.config.Programs, name); !exists(path) {
			return fmt.Errorf("no program %s: build it first (make build)", path)
		}
	}
	return nil
}

// install applies the manifests and runs their workloads like a kubelet.
func (d *Driver) install(ctx context.Context) error {
	if err := d.apply(ctx); err != nil {
		return err
	}
	deployment, err := d.kube.AppsV1().Deployments(product.Namespace).Get(ctx, product.Controller,
		metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read back Deployment %s: %w", product.Controller, err)
	}
	daemons, err := d.kube.AppsV1().DaemonSets(product.Namespace).Get(ctx, product.Speaker,
		metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read back DaemonSet %s: %w", product.Speaker, err)
	}
	replicas := 1
	if deployment.Spec.Replicas != nil {
		replicas = int(*deployment.Spec.Replicas)
	}
	if room := topology.MaxReplicas - d.x.controllers; replicas > room {
		return fmt.Errorf("%d replicas of Deployment %s: the lab has room for %d",
			replicas, product.Controller, room)
	}
	ready := map[*service]string{}
	if err := d.startControllers(ctx, deployment.Spec.Template, replicas, ready); err != nil {
		return err
	}
	if err := d.startSpeakers(ctx, daemons, ready); err != nil {
		return err
	}
	for s, url := range ready {
		if err := d.awaitReady(ctx, s, url); err != nil {
			return err
		}
	}
	d.stopRelays = d.followRelays()
	d.progress("product ready: %d controllers, %d speakers (%s)",
		replicas, len(d.nodes), d.elapsed())
	return nil
}

func (d *Driver) apply(ctx context.Context) error {
	for attempt := 1; ; attempt++ {
		err := d.do(ctx, topology.ControlPlane, nil, "kubectl", "apply", "-k", d.config.Manifests)
		if err == nil || attempt == applyAttempts {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(time.Second):
		}
	}
}

func (d *Driver) startControllers(
	ctx context.Context, template corev1.PodTemplateSpec, replicas int, ready map[*service]string,
) error {
	w, err := d.workload(ctx, product.Controller, template)
	if err != nil {
		return err
	}
	f := d.config.Families
	for k := d.x.controllers; k < d.x.controllers+replicas; k++ {
		host := f.ControllerHost(product.Controller, k)
		if err := d.addLocal(host); err != nil {
			return err
		}
		if err := d.local.Configure(topology.ControlPlane, f.ControllerPeerNetwork(k)); err !=
			nil {
			return err
		}
		addresses := hostAddresses(host)
		command, url, err := d.newProcess(ctx, w, product.Instance{
			Name: host.Name, Namespace: product.Namespace, Node: topology.ControlPlane,
			HostIPs: addresses, PodIPs: addresses,
		}, host.Name)
		if err != nil {
			return err
		}
		s, err := d.service(host.Name, command)
		if err != nil {
			return err
		}
		ready[s] = url
		d.mu.Lock()
		d.controllers = append(d.controllers, s)
		d.mu.Unlock()
	}
	return nil
}

func (d *Driver) startSpeakers(ctx context.Context, daemons *appsv1.DaemonSet, ready map[*service]string) error {
	w, err := d.workload(ctx, product.Speaker, daemons.Spec.Template)
	if err != nil {
		return err
	}
	for _, n := range d.nodes {
		addresses := topology.Addresses(d.config.Families.NodeAddresses(n.index))
		w.kube = d.speakerKubeconfig(n.name)
		if err := d.createSpeakerPod(ctx, daemons, n.name); err != nil {
			return err
		}
		command, url, err := d.newProcess(ctx, w, product.Instance{
			Name: speakerOf(n.name), Namespace: product.Namespace, Node: n.name,
			HostIPs: addresses, PodIPs: addresses,
		}, n.name)
		if err != nil {
			return err
		}
		s, err := d.nodeService(n, speakerOf(n.name), command)
		if err != nil {
			return err
		}
		ready[s] = url
	}
	return nil
}

// writeToken writes a kubeconfig with a token of a service account. The token is bound to an
// object unless bound is nil.
func (d *Driver) writeToken(
	ctx context.Context, path, account string, bound *authv1.BoundObjectReference,
) error {
	seconds := int64(tokenLifetime.Seconds())
	token, err := d.kube.CoreV1().ServiceAccounts(product.Namespace).CreateToken(ctx, account,
		&authv1.TokenRequest{Spec: authv1.TokenRequestSpec{ExpirationSeconds: &seconds,
			BoundObjectRef: bound}}, metav1.CreateOptions{})
	if err != nil {
		return fmt.Errorf("token of ServiceAccount %s: %w", account, err)
	}
	if d.config.stacked() {
		return d.plane.WriteServiceKubeconfig(path, token.Status.Token)
	}
	return d.plane.WriteKubeconfig(path, token.Status.Token)
}

// newProcess returns the process for an instance of a workload.
func (d *Driver) newProcess(
	ctx context.Context, w workload, instance product.Instance, host string,
) (machine.Command, string, error) {
	process, err := product.New(w.name, w.template, instance, product.Files{
		Program: func(name string) string {
			program := filepath.Join(d.config.Programs, name)
			if name == product.Speaker && !d.isLocal(host) {
				return d.placed(program)
			}
			return program
		},
		Kubeconfig: w.kube, Volumes: w.volumes,
		Value: func(kind, name, key string) (string, error) {
			values, err := d.values(ctx, kind, name)
			if value, ok := values[key]; ok && err == nil {
				return string(value), nil
			}
			return "", errors.Join(fmt.Errorf("%s %s has no key %s", kind, name, key), err)
		},
	})
	command := machine.Command{
		Host: host, Argv: process.Argv, Env: append(d.env(), process.Env...), Mkdir: process.Mkdir,
	}
	return command, process.Ready, err
}

// workload creates the common parts of all instances of a workload: the service account's
// kubeconfig and the files of the volumes.
func (d *Driver) workload(
	ctx context.Context, name string, template corev1.PodTemplateSpec,
) (workload, error) {
	account := template.Spec.ServiceAccountName
	if account == "" {
		account = "default"
	}
	w := workload{
		name: name, template: template, kube: d.dir.file(name + ".kubeconfig"),
		volumes: map[string]string{},
	}
	if err := d.writeToken(ctx, w.kube, account, nil); err != nil {
		return w, err
	}
	for _, volume := range template.Spec.Volumes {
		var values map[string][]byte
		var optional *bool
		var err error
		switch {
		case volume.Secret != nil:
			values, err = d.values(ctx, "Secret", volume.Secret.SecretName)
			optional = volume.Secret.Optional
		case volume.ConfigMap != nil:
			values, err = d.values(ctx, "ConfigMap", volume.ConfigMap.Name)
			optional = volume.ConfigMap.Optional
		case volume.EmptyDir == nil:
			continue
		}
		if err != nil && (optional == nil || !*optional) {
			return w, fmt.Errorf("volume %s of %s: %w", volume.Name, name, err)
		}
		path := d.dir.file(filepath.Join("volumes", name, volume.Name))
		if err := writeFiles(path, values); err != nil {
			return w, fmt.Errorf("volume %s of %s: %w", volume.Name, name, err)
		}
		w.volumes[volume.Name] = path
	}
	return w, nil
}

// values returns the data of a Secret or ConfigMap in the product's namespace.
func (d *Driver) values(ctx context.Context, kind, name string) (map[string][]byte, error) {
	if kind == "Secret" {
		secret, err := d.kube.CoreV1().Secrets(product.Namespace).Get(ctx, name,
			metav1.GetOptions{})
		if err != nil {
			return nil, fmt.Errorf("read Secret %s: %w", name, err)
		}
		return secret.Data, nil
	}
	object, err := d.kube.CoreV1().ConfigMaps(product.Namespace).Get(ctx, name,
		metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("read ConfigMap %s: %w", name, err)
	}
	values := map[string][]byte{}
	for key, value := range object.Data {
		values[key] = []byte(value)
	}
	return values, nil
}

func writeFiles(dir string, values map[string][]byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	for name, value := range values {
		if err := os.WriteFile(filepath.Join(dir, name), value, 0o600); err != nil {
			return fmt.Errorf("write file: %w", err)
		}
	}
	return nil
}

// awaitReady waits until a readiness probe succeeds. The request comes from the host of the
// process. Without a URL it returns immediately.
func (d *Driver) awaitReady(ctx context.Context, s *service, url string) error {
	if url == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	await := d.remote.AwaitReady
	if d.isLocal(s.command.Host) {
		await = d.local.AwaitReady
	}
	if err := await(ctx, s.command.Host, url); err != nil {
		return fmt.Errorf("%s is not ready at %s (log: %s): %w", s.name, url, s.log, err)
	}
	return nil
}

func hostAddresses(host machine.Host) []netip.Addr {
	var addresses []netip.Addr
	for _, a := range host.Network.Addresses {
		addresses = append(addresses, a.Prefix.Addr())
	}
	return addresses
}
