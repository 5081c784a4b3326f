// Package kind gives the end-to-end tests access to a cluster of kind on this machine: see
// suite.sh. The nodes and the client are containers of Docker, and the pods run under real
// kubelets. A command on a host is a program of this machine in the network namespace of the host.
// So the package needs root, and Docker on the same kernel.
package kind

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// Client is the environment variable with the name of the client's container. It is set if the
// tests run with a cluster of kind.
const Client = "FAIRLEAD_KIND_CLIENT"

// product is the namespace of Fairlead.
const product = "fairlead-system"

// here is the host name of this machine for package machine.
const here = "here"

// Cluster is a cluster of kind.
type Cluster struct {
	cluster.Runner
	config  *rest.Config
	core    kubernetes.Interface
	machine *machine.Machine
	hosts   []host // without pods

	mu   sync.Mutex
	pods []cluster.Pod
}

var _ cluster.Cluster = (*Cluster)(nil)

// host is a container of Docker.
type host struct {
	cluster.Host
	container string
	// pid is the first process of the container.
	pid int
}

// New connects to the cluster of $KUBECONFIG.
func New(ctx context.Context) (*Cluster, error) {
	path := os.Getenv(clientcmd.RecommendedConfigPathEnvVar)
	config, err := clientcmd.BuildConfigFromFlags("", path)
	if err != nil {
		return nil, fmt.Errorf("read kubeconfig %s: %w", path, err)
	}
	c := &Cluster{config: config, machine: machine.New("")}
	c.Runner = c.start
	c.core, err = kubernetes.NewForConfig(config)
	if err != nil {
		return nil, fmt.Errorf("connect to the cluster: %w", err)
	}
	if err := c.machine.Adopt(here); err != nil {
		return nil, err
	}
	return c, c.findHosts(ctx)
}

// Kubeconfig returns the configuration of the administrator.
func (c *Cluster) Kubeconfig() (*rest.Config, error) { return rest.CopyConfig(c.config), nil }

// findHosts finds the containers of the client and of the nodes. kind writes the name of a node's
// container to spec.providerID, for example kind://docker/fairlead-e2e/fairlead-e2e-worker.
func (c *Cluster) findHosts(ctx context.Context) error {
	nodes, err := c.core.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return fmt.Errorf("list nodes: %w", err)
	}
	client := os.Getenv(Client)
	c.hosts = []host{{
		Host: cluster.Host{Name: "client", Role: cluster.RoleClient}, container: client,
	}}
	for _, node := range nodes.Items {
		found := host{
			Host:      cluster.Host{Name: node.Name, Role: cluster.RoleNode},
			container: filepath.Base(node.Spec.ProviderID),
		}
		if _, ok := node.Labels["node-role.kubernetes.io/control-plane"]; ok {
			found.Role = cluster.RoleControlPlane
		}
		c.hosts = append(c.hosts, found)
	}
	for i := range c.hosts {
		if err := c.hosts[i].inspect(ctx); err != nil {
			return err
		}
	}
	return nil
}

// inspect asks Docker for the first process and the addresses of a container.
func (h *host) inspect(ctx context.Context) error {
	format := "{{.State.Pid}}{{range .NetworkSettings.Networks}} {{.IPAddress}} " +
		"{{.GlobalIPv6Address}}{{end}}"
	out, err := docker(ctx, "inspect", "-f", format, h.container)
	if err != nil {
		return err
	}
	fields := strings.Fields(out)
	h.pid, err = strconv.Atoi(fields[0])
	if err != nil || h.pid == 0 {
		return fmt.Errorf("container %s does not run", h.container)
	}
	for _, text := range fields[1:] {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return fmt.Errorf("address of container %s: %w", h.container, err)
		}
		h.Addresses = append(h.Addresses, addr)
	}
	return nil
}

// namespace returns the path of the host's network namespace.
func (h *host) namespace() string { return fmt.Sprintf("/proc/%d/ns/net", h.pid) }

// host returns a node, the client or the control plane.
func (c *Cluster) host(name string) (*host, error) {
	for i := range c.hosts {
		if c.hosts[i].Name == name {
			return &c.hosts[i], nil
		}
	}
	return nil, fmt.Errorf("host %s: %w", name, cluster.ErrUnsupported)
}

// Hosts lists the containers and the pods.
func (c *Cluster) Hosts(context.Context) (hosts []cluster.Host, err error) {
	for i := range c.hosts {
		hosts = append(hosts, c.hosts[i].Host)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pod := range c.pods {
		hosts = append(hosts, cluster.Host{
			Name: pod.Name, Role: cluster.RolePod, Node: pod.Node, Addresses: pod.Addresses,
		})
	}
	return hosts, nil
}

// start runs a program of this machine in the network namespace of a host.
func (c *Cluster) start(
	ctx context.Context, name string, stdio cluster.Stdio, command []string,
) (wire.Process, error) {
	namespace, err := c.namespace(name)
	if err != nil {
		return nil, err
	}
	dir, err := os.Getwd()
	if err != nil {
		return nil, fmt.Errorf("find the current directory: %w", err)
	}
	process, err := c.machine.Start(machine.Command{
		Host: here, Argv: append([]string{"nsenter", "--net=" + namespace, "--"}, command...),
		Env: os.Environ(), Dir: dir,
	}, wire.Stdio{In: stdio.In, Out: stdio.Out, Err: stdio.Err})
	if err != nil {
		return nil, err
	}
	// This fails only if the command has ended.
	stop := context.AfterFunc(ctx, func() { _ = process.Signal(kill) })
	go func() {
		_, _ = process.Wait() // The caller handles the result.
		stop()
	}()
	return process, nil
}

// namespace returns the path of the network namespace of a host or a pod.
func (c *Cluster) namespace(name string) (string, error) {
	if c.isPod(name) {
		servers, err := processes(func(p process) bool { return p.serves(name) })
		if err != nil || len(servers) == 0 {
			return "", errors.Join(fmt.Errorf("pod %s has no server", name), err)
		}
		return fmt.Sprintf("/proc/%d/ns/net", servers[0].pid), nil
	}
	h, err := c.host(name)
	if err != nil {
		return "", err
	}
	return h.namespace(), nil
}

// Processes lists the pods of the product and of kube-proxy.
func (c *Cluster) Processes(ctx context.Context) (found []cluster.Process, err error) {
	for _, namespace := range []string{product, metav1.NamespaceSystem} {
		pods, err := c.core.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return nil, fmt.Errorf("list pods: %w", err)
		}
		for _, pod := range pods.Items {
			name := pod.Labels["k8s-app"]
			if namespace == product {
				name = "fairlead-" + pod.Labels["app.kubernetes.io/component"]
			}
			if h, err := c.host(pod.Spec.NodeName); err == nil && name != "" {
				found = append(found, processOf(h, name, pod))
			}
		}
	}
	return found, nil
}

// processOf describes a pod with one container. The kubelet names logs by the number of restarts.
func processOf(h *host, name string, pod corev1.Pod) cluster.Process {
	process := cluster.Process{Name: name + "-" + h.Name, Host: h.Name, State: "running"}
	for _, status := range pod.Status.ContainerStatuses {
		process.Restarts = int(status.RestartCount)
		process.Log = fmt.Sprintf("/proc/%d/root/var/log/pods/%s_%s_%s/%s/%d.log", h.pid,
			pod.Namespace, pod.Name, pod.UID, status.Name, status.RestartCount)
	}
	return process
}

// Logs returns the path of the log of a process.
func (c *Cluster) Logs(ctx context.Context, name string) (string, error) {
	all, err := c.Processes(ctx)
	if err != nil {
		return "", err
	}
	for _, process := range all {
		if process.Name == name {
			return process.Log, nil
		}
	}
	return "", fmt.Errorf("log of %s: %w", name, cluster.ErrUnsupported)
}

// AddSecond is unsupported.
func (*Cluster) AddSecond(context.Context, int) (cluster.Cluster, error) {
	return nil, fmt.Errorf("a second cluster: %w", cluster.ErrUnsupported)
}

// DeleteSecond is unsupported.
func (*Cluster) DeleteSecond(context.Context) error {
	return fmt.Errorf("a second cluster: %w", cluster.ErrUnsupported)
}
