// Package cluster gives the end-to-end tests and the demo access to a Kubernetes cluster and the
// machines around it. Programs can run commands on hosts, add and remove pods, inject faults, and
// watch processes. Lab is the implementation for `lab run`. The subcommands of the lab use the
// package, too.
package cluster

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"os"
	"syscall"

	"k8s.io/client-go/rest"
)

// Cluster is a cluster under test.
type Cluster interface {
	// Kubeconfig returns the configuration of the administrator.
	Kubeconfig() (*rest.Config, error)
	// Hosts lists nodes, clients, routers and pods.
	Hosts(ctx context.Context) ([]Host, error)
	// Exec runs a command on a host until the command or ctx ends. A status other than 0 is an
	// *ExitError.
	Exec(ctx context.Context, host string, stdio Stdio, command ...string) error
	// Output runs a command and returns the standard output without white space at both ends. The
	// error contains the standard error.
	Output(ctx context.Context, host string, command ...string) (string, error)
	// AddPod creates a pod with a server. It returns when the API server reports the pod as ready.
	AddPod(ctx context.Context, pod Pod) (Pod, error)
	// SetPodReady sets the Ready condition of a pod. The server continues to run.
	SetPodReady(ctx context.Context, name string, ready bool) error
	// TerminatePod begins the deletion of a pod. The server continues to run until DeletePod.
	TerminatePod(ctx context.Context, name string) error
	// DeletePod removes a pod and its server.
	DeletePod(ctx context.Context, name string) error
	// Pods lists the pods from AddPod.
	Pods(ctx context.Context) ([]Pod, error)
	// Fault injects or ends a fault. The target is a node, or empty for faults without a target.
	Fault(ctx context.Context, kind FaultKind, target string) error
	// Processes lists the processes of the lab except the servers in pods.
	Processes(ctx context.Context) ([]Process, error)
	// Logs returns the path of the log of a process.
	Logs(ctx context.Context, process string) (string, error)
	// AddSecond starts a second cluster on the same LAN, with its own control plane and its own
	// installation of the product.
	AddSecond(ctx context.Context, nodes int) (Cluster, error)
	// DeleteSecond removes the second cluster with its nodes and pods.
	DeleteSecond(ctx context.Context) error
	// Probe sends requests to URLs from a host until the probe is stopped.
	Probe(ctx context.Context, host string, options ProbeOptions, urls ...string) (*Probe, error)
}

// ErrUnsupported is the cause of an error if the cluster lacks a host or cannot inject a fault.
// Then a test is skipped.
var ErrUnsupported = errors.New("this cluster does not support it")

// Stdio contains the streams of a command. Nil means an empty stream.
type Stdio struct {
	In       io.Reader
	Out, Err io.Writer
	// Signals are signals for the command.
	Signals <-chan os.Signal
}

// ExitError is an exit status other than 0, or 128+n after death by signal n.
type ExitError struct {
	Status int
	Stderr string
}

// Role is the role of a host in the lab.
type Role string

// The roles of hosts.
const (
	RoleNode         Role = "node"
	RolePod          Role = "pod"
	RoleClient       Role = "client"
	RoleRouter       Role = "router"
	RoleFabric       Role = "fabric"
	RoleControlPlane Role = "control-plane"
	RoleController   Role = "controller"
	RoleMember       Role = "member"
)

// Host is a machine or a pod: anything with a network namespace.
type Host struct {
	Name string `json:"name"`
	Role Role   `json:"role"`
	// Node is the node of a pod or of a member.
	Node      string       `json:"node,omitempty"`
	Addresses []netip.Addr `json:"addresses"`
	// Off is true while a node is powered off.
	Off bool `json:"off,omitempty"`
	// Plugin and Firewall name the real neighbours on a node of the lab.
	Plugin   string `json:"plugin,omitempty"`
	Firewall string `json:"firewall,omitempty"`
}

// The network plugins and firewalls that the lab can run.
const (
	Flannel = "flannel"
	// K3s is flannel with the network policies of K3s.
	K3s       = "k3s"
	Cilium    = "cilium"
	Calico    = "calico"
	UFW       = "ufw"
	Firewalld = "firewalld"
)

// FirewallRules is a file on each node with a firewall. It has the rules of nftables from the boot, before
// any program but the firewall ran.
const FirewallRules = "/run/firewall-at-boot.nft"

// Pod is a server with its own network behind a node.
type Pod struct {
	Name      string            `json:"name"`
	Namespace string            `json:"namespace"`
	Node      string            `json:"node"`
	Labels    map[string]string `json:"labels,omitempty"`
	// Listen lists the protocols and ports of the server: http:8080, tcp:9000, udp:9000,
	// sctp:9000.
	Listen    []string     `json:"listen"`
	Addresses []netip.Addr `json:"addresses,omitempty"`
	Ready     bool         `json:"ready"`
}

// FaultKind names a fault.
type FaultKind string

// The faults. Heal ends all faults of a node but KillPods.
const (
	// KillSpeaker kills the speaker of a node with SIGKILL, until StartSpeaker.
	KillSpeaker FaultKind = "kill-speaker"
	// StopSpeaker deletes the Pod of a node's speaker and sends SIGTERM, like an upgrade, until StartSpeaker.
	StopSpeaker FaultKind = "stop-speaker"
	// ShutDownSpeaker sends SIGTERM and leaves the Pod running, like a reboot, until StartSpeaker.
	ShutDownSpeaker FaultKind = "shut-down-speaker"
	// OrphanSpeaker sends SIGTERM to a speaker that cannot find its Pod, until StartSpeaker.
	OrphanSpeaker FaultKind = "orphan-speaker"
	StartSpeaker  FaultKind = "start-speaker"
	// FreezeSpeaker stops the speaker of a node with SIGSTOP, until ThawSpeaker.
	FreezeSpeaker FaultKind = "freeze-speaker"
	ThawSpeaker   FaultKind = "thaw-speaker"
	// KillRelay and StopRelay end the relay of a node with SIGKILL and SIGTERM, until Heal.
	KillRelay FaultKind = "kill-relay"
	StopRelay FaultKind = "stop-relay"
	// RestartKubeProxy stops kube-proxy on a node with SIGTERM and starts it again, like an
	// upgrade.
	RestartKubeProxy FaultKind = "restart-kube-proxy"
	// StopKubeProxy stops kube-proxy on a node with SIGTERM, until StartKubeProxy. Its rules
	// remain.
	StopKubeProxy  FaultKind = "stop-kube-proxy"
	StartKubeProxy FaultKind = "start-kube-proxy"
	// RestartCilium replaces the agent of Cilium on a node, and waits for the new one.
	RestartCilium FaultKind = "restart-cilium"
	// RestartCalico replaces calico-node on a node, and waits for the new one.
	RestartCalico FaultKind = "restart-calico"
	// PowerOff sets the links of a node down, kills all processes on the node and removes its
	// kernel state, until PowerOn.
	PowerOff FaultKind = "power-off"
	PowerOn  FaultKind = "power-on"
	// Boot starts only the kernel of a node without power, until PowerOn.
	Boot FaultKind = "boot"
	// KillPods kills the servers of a node's pods, until StartPods. Kubernetes still calls them ready.
	KillPods  FaultKind = "kill-pods"
	StartPods FaultKind = "start-pods"
	// Reconnect ends the cuts of a node, and no other fault.
	Reconnect FaultKind = "reconnect"
	// CutAPI drops the packets between a node and the API server.
	CutAPI FaultKind = "cut-api"
	// CutLAN separates a node from all other hosts of the LAN. The node still reaches the API
	// server.
	CutLAN FaultKind = "cut-lan"
	// CutSending drops all packets from a node to other hosts of the LAN. CutReceiving drops all
	// packets in the other direction.
	CutSending   FaultKind = "cut-sending"
	CutReceiving FaultKind = "cut-receiving"
	// CutCarrier unplugs the cable of a node. The interface has no carrier, and the API server is
	// out of reach, too.
	CutCarrier FaultKind = "cut-carrier"
	Heal       FaultKind = "heal"
	// APIDown kills the API server, until APIUp. Both have no target.
	APIDown FaultKind = "api-down"
	APIUp   FaultKind = "api-up"
	// SlowStore makes each write of the API server take up to 2 s, until QuickStore. Both have no
	// target.
	SlowStore  FaultKind = "slow-store"
	QuickStore FaultKind = "quick-store"
	// FullStore makes etcd refuse writes, until FreeStore. Both have no target.
	FullStore FaultKind = "full-store"
	FreeStore FaultKind = "free-store"
	// PinAPI leads all connections to the Service kubernetes to the API server of a node, until the node loses power,
	// is cut off or is healed. LeadStore makes the node's etcd member the leader. Both need a Member.
	PinAPI    FaultKind = "pin-api"
	LeadStore FaultKind = "lead-store"
	// KillController kills the controller replica that leads, until StartController. Both have no
	// target.
	KillController  FaultKind = "kill-controller"
	StartController FaultKind = "start-controller"
	// Upgrade installs today's product in a lab that began with a release. A speaker becomes today's
	// at its next start.
	Upgrade FaultKind = "upgrade"
)

// Process is a program of the cluster or of the product.
type Process struct {
	Name string `json:"name"`
	Host string `json:"host"`
	PID  int    `json:"pid"`
	// State is running, frozen, restarting or stopped.
	State    string `json:"state"`
	Restarts int    `json:"restarts"`
	// RSS is resident memory in bytes.
	RSS int64  `json:"rss"`
	Log string `json:"log"`
}

// signalOf returns the number of a signal. It returns false for other implementations of
// os.Signal.
func signalOf(s os.Signal) (syscall.Signal, bool) {
	signal, ok := s.(syscall.Signal)
	return signal, ok
}
