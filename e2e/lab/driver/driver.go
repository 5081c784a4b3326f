// Package driver runs a lab: the control plane on this host, the nodes behind an agent, the
// product on the nodes, and one command. It owns the processes, network namespaces and files of
// the run and removes them at the end. It touches nothing else on the host.
package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/control"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// Products that a lab can run.
const (
	ProductFairlead = "fairlead"
	ProductNone     = "none"
)

// None is the entry of Config.Firewalls for a node without a firewall, and of Config.Servers for no server.
const None = "none"

// HostKernel is the value of Config.Kernel that selects the running kernel.
const HostKernel = "host"

// Config configures a run.
type Config struct {
	// Lab is the path of this program, and Root is the root of its module.
	Lab, Root string
	// Kernel is the path of a User-Mode Linux binary, or HostKernel. If empty, the running kernel
	// is used if it has IPVS, otherwise a kernel is downloaded or built. Kubernetes is a directory
	// with its programs. If empty, they are downloaded or built.
	Kernel, Kubernetes string
	// Without is a module that a guest's kernel does not start.
	Without   string
	Memory    string
	Nodes     int
	Families  topology.Families
	Proxy     control.ProxyModes
	ProxyArgs []string
	PlaneArgs control.Args
	Product   string
	// ControlPlanes is how many of the first nodes have an API server and an etcd member. With 0, the control
	// plane belongs to no node.
	ControlPlanes int
	// DataNetwork adds a second network for VIPs and the routes to pods.
	DataNetwork bool
	// Plugin is the network plugin. If empty, the lab routes between the pods.
	Plugin string
	// Cilium is the directory with the programs of that plugin, and CiliumSetup names one of its ConfigMaps.
	Cilium, CiliumSetup string
	// Calico is the directory with the programs of that plugin, and CalicoSetup is a key of calicoSetups.
	Calico, CalicoSetup string
	// Firewalls has the firewalls of the first nodes. The last entry is for all other nodes.
	Firewalls []string
	// Servers are the Debian packages that the hosts get without an installation, AllServers, or None.
	Servers []string
	// Manifests is a kustomization. Programs is the directory with the product's programs.
	Manifests, Programs string
	// Release is a directory with manifests and bin to install instead, until the fault upgrade.
	Release  string
	KeepLogs bool
	// Progress receives a line for each step.
	Progress io.Writer
	Command  []string
	// Env is the environment of the command. The lab adds its own variables.
	Env []string
}

// Validate returns an error for an invalid configuration.
func (c Config) Validate() error {
	switch {
	case len(c.Command) == 0:
		return errors.New("no COMMAND is given")
	case c.Nodes < 1 || c.Nodes > topology.MaxNodes:
		return fmt.Errorf("%d nodes: want 1 to %d", c.Nodes, topology.MaxNodes)
	case c.ControlPlanes != 0 && c.ControlPlanes != 1 && c.ControlPlanes != 3:
		return fmt.Errorf("--control-planes %d: want 1 or 3", c.ControlPlanes)
	case c.ControlPlanes > c.Nodes:
		return fmt.Errorf("--control-planes %d needs as many nodes, and --nodes is %d", c.ControlPlanes, c.Nodes)
	case c.Without != "" && c.Kernel == HostKernel:
		return errors.New("--without needs a guest: remove --kernel host")
	case c.Product != ProductFairlead && c.Product != ProductNone:
		return fmt.Errorf("product %q: want %s or %s", c.Product, ProductFairlead, ProductNone)
	case c.hasPlugin() && !slices.Contains(plugins, c.Plugin):
		return fmt.Errorf("plugin %q: want %s or %s", c.Plugin, strings.Join(plugins, ", "), None)
	}
	for _, firewall := range c.Firewalls {
		if firewall != cluster.UFW && firewall != cluster.Firewalld && firewall != None {
			return fmt.Errorf("firewall %q: want %s, %s or %s", firewall, cluster.UFW, cluster.Firewalld, None)
		}
	}
	return errors.Join(c.validateCilium(), c.validateCalico())
}

// Driver is a running lab.
type Driver struct {
	config Config
	began  time.Time
	dir    *runDir
	local  *machine.Machine
	// localHosts are the hosts on the local machine. The agent manages all others.
	localHosts map[string]bool
	remote     *agent.Client
	plane      *control.Plane
	kube       kubernetes.Interface
	// died is closed when the connection to the agent is lost.
	died    chan struct{}
	members []*member
	manager *service
	// noAPI is true from the fault api-down until api-up.
	noAPI   bool
	routing routing
	// plugin is the path of the network plugin, and firewalls is the directory with the firewalls' files.
	plugin, firewalls string
	servers           servers
	// today is what the fault upgrade installs. It is nil unless the lab runs a release.
	today *installation
	// resumeStore ends the slowdown of etcd. It is nil while etcd is not slowed down.
	resumeStore func() error

	// change must be held to change hosts, pods or services. mu protects the fields below for
	// readers.
	change      sync.Mutex
	mu          sync.Mutex
	services    []*service
	nodes       []*node
	controllers []*service
	pods        []*pod
	numbers     map[string]int

	// stopServer stops the server on the socket.
	stopServer func()
	// stopRelays ends followRelays.
	stopRelays func()
	// stopKubelets ends runKubelets.
	stopKubelets func()
	// second is a second cluster on the LAN, if there is one. before counts the nodes and
	// controllers of earlier clusters.
	second *Driver
	x      counts
}

// counts holds the numbers of nodes and controllers in earlier clusters. This cluster continues
// the numbering.
type counts struct{ nodes, controllers int }

// node is the state of a node.
type node struct {
	name             string
	index            int
	off, booting     bool // a node that boots has a kernel, and still counts as off
	noAPI, noCarrier bool
	cuts             map[cluster.FaultKind]bool // from the LAN
	services         []*service
	plugin           *service // one of the services, or nil
	needsSpeakerPod  bool     // the Pod of the node's speaker is deleted or orphaned
}

// Run creates a lab, runs the command in it, removes the lab and returns the command's exit
// status.
func Run(ctx context.Context, config Config) (status int, err error) {
	if err := config.Validate(); err != nil {
		return 0, err
	}
	d := &Driver{
		config: config, began: time.Now(), localHosts: map[string]bool{},
		died: make(chan struct{}), numbers: map[string]int{},
	}
	d.dir, err = newRunDir(config.Lab)
	if err != nil {
		return 0, err
	}
	d.local = machine.New(d.dir.prefix())
	ended := false
	defer func() {
		d.close()
		keep := config.KeepLogs || !ended || status != 0
		if closeErr := d.dir.close(keep); closeErr != nil {
			err = errors.Join(err, fmt.Errorf("clean up: %w", closeErr))
		}
		if keep {
			d.progress("logs are kept in %s", d.dir.logs())
		}
	}()
	preparing, done := untilSignal(ctx)
	err = d.setup(preparing)
	interrupted := context.Cause(preparing)
	done()
	if interrupted != nil {
		return 0, interrupted
	}
	if err != nil {
		return 0, fmt.Errorf("set-up: %w (logs: %s)", err, d.dir.logs())
	}
	d.stopServer, err = d.serve()
	if err != nil {
		return 0, fmt.Errorf("set-up: %w", err)
	}
	d.progress("ready (%s)", d.elapsed())
	status, err = d.command()
	ended = err == nil
	return status, err
}

func (d *Driver) progress(format string, args ...any) {
	if d.config.Progress != nil {
		_, _ = fmt.Fprintf(d.config.Progress, "lab: "+format+"\n", args...)
	}
}

// elapsed returns the time since the run began.
func (d *Driver) elapsed() string { return fmt.Sprintf("%.1f s", time.Since(d.began).Seconds()) }

// close kills all services. Other processes die with their namespace.
func (d *Driver) close() {
	if d.stopServer != nil {
		d.stopServer()
	}
	if d.stopRelays != nil {
		d.stopRelays()
	}
	if d.stopKubelets != nil {
		d.stopKubelets()
	}
	if d.second != nil {
		d.second.close()
	}
	d.mu.Lock()
	services := d.services
	d.mu.Unlock()
	var stopping sync.WaitGroup
	for _, s := range services {
		stopping.Go(func() { s.stop(syscall.SIGKILL, time.Second) })
	}
	stopping.Wait()
	d.removeCiliumGroups()
}

// startOn starts a command on a host, locally or through the agent.
func (d *Driver) startOn(
	ctx context.Context, command machine.Command, stdio wire.Stdio,
) (wire.Process, error) {
	if d.isLocal(command.Host) {
		return d.local.Start(command, stdio)
	}
	if d.config.hasCilium() {
		command = inNodeGroup(command)
	}
	return d.remote.Start(ctx, command, stdio)
}

func (d *Driver) isLocal(host string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.localHosts[host]
}

func (d *Driver) addLocal(host machine.Host) error {
	if err := d.local.Add(host); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.localHosts[host.Name] = true
	return nil
}

// service starts a background process with a unique name on a host.
func (d *Driver) service(name string, command machine.Command) (*service, error) {
	if command.Env == nil {
		command.Env = d.env()
	}
	if command.Dir == "" {
		command.Dir = "/"
	}
	s := newService(name, d.dir.log(name), d.startOn, command)
	d.mu.Lock()
	d.services = append(d.services, s)
	d.mu.Unlock()
	return s, s.run()
}

// env returns the environment of programs on hosts.
func (d *Driver) env() []string {
	return []string{
		"PATH=" + d.dir.bin() + ":" + agent.Path, "HOME=" + d.dir.state(), "LANG=C.UTF-8",
	}
}

// do runs a command on a host. Its output appears only in errors.
func (d *Driver) do(ctx context.Context, host string, in io.Reader, argv ...string) error {
	return d.doWith(ctx, host, wire.Stdio{In: in}, argv)
}

// output runs a command on a host and returns its standard output.
func (d *Driver) output(ctx context.Context, host string, argv ...string) (string, error) {
	var out strings.Builder
	err := d.doWith(ctx, host, wire.Stdio{Out: &out}, argv)
	return out.String(), err
}

func (d *Driver) doWith(ctx context.Context, host string, stdio wire.Stdio, argv []string) error {
	var errs limited
	stdio.Err = &errs
	command := machine.Command{Host: host, Argv: argv, Env: d.env(), Dir: "/"}
	if host == topology.ControlPlane {
		command.Env = append(command.Env, "KUBECONFIG="+d.plane.AdminKubeconfig())
	}
	process, err := d.startOn(ctx, command, stdio)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = process.Signal(syscall.SIGKILL) })
	defer stop()
	status, err := process.Wait()
	if err == nil && status != 0 {
		err = fmt.Errorf("%s on %s: exit status %d: %s",
			filepath.Base(argv[0]), host, status, errs.line())
	}
	return err
}

// exists reports whether a file exists.
func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
