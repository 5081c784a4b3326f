package stories

import (
	"net/netip"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/dynamic"
)

// Stage is a cluster with Fairlead, which was built for the Site of a story. e2e/scripts has the virtual stage, and
// e2e/stories/inlab the one with real kernels. A stage ends the test if it cannot do what it is told.
type Stage interface {
	Layout() Layout
	// API is the administrator's client, and APIWorks reports whether the API server takes writes.
	API() dynamic.Interface
	APIWorks() bool
	// Services returns the Services as they were last stored.
	Services() []*corev1.Service
	// SetFaults begins and ends faults.
	SetFaults(before, after Faults)
	// Join boots a new node. Remove deletes the Node of one that is off, and no later call is about that node. After an
	// error they are called again.
	Join(node string) error
	Remove(node string) error
	// SetPods starts, changes and ends pods. After an error it is called again.
	SetPods([]Pod) error
	// Ask lets a moment pass, and returns what the client has seen of some frontends since the last call.
	Ask([]Frontend) []Reply
	// Link returns the state of the client's link.
	Link() Link
	// SourceOf returns the source IP of a pod's new connection to a host outside the cluster.
	SourceOf(pod Pod, ipv4 bool) (netip.Addr, error)
	// Status returns the verdict of kubectl fairlead status, and Why the summary of why for an address.
	Status() (green bool)
	Why(netip.Addr) string
	// Kernel returns what Fairlead has written into the kernel of a node, as lines in any order. A line for a backend has
	// the options -r and -w of ipvsadm.
	Kernel(node string) []string
}

// Layout has the addresses of a stage, for IPv4 and IPv6.
type Layout struct {
	// Pool has the networks of the VIPs. Server is a backend outside the cluster, on the client's link.
	Pool, Gateways, Client, Server [2]string
	// Router speaks BGP, and Interface leads from a node to the client.
	Router, Interface string
	// Slack is how long the machine may hold up any program. It is 0 on a virtual clock.
	Slack time.Duration
}

// Pod is a server of a Service. It answers at all ports of the stories, and is ready unless a flag says otherwise.
type Pod struct {
	Name, Service, Node  string
	Unready, Terminating bool
}

// Frontend is what the client asks.
type Frontend struct {
	Service string
	At      netip.AddrPort
	UDP     bool
}

func (f Frontend) String() string {
	if f.UDP {
		return f.At.String() + "/UDP of " + f.Service
	}
	return f.At.String() + " of " + f.Service
}

// Reply is the result of new connections to a frontend. The virtual stage follows every way that they can take.
type Reply struct {
	Frontend
	// Failure says why a connection has failed.
	Failure string
	Answers []Answer
	// Via has the nodes to which the client's packets go, if the stage knows them.
	Via []string
	// ZeroWeight has the pods to which these nodes give weight 0, if the stage knows them.
	ZeroWeight []ZeroWeightPod
	// Broken is set if the client's long TCP connection has just broken.
	Broken Break
	// Hangs is how long that connection's packets have been lost on their way through an old holder, if the stage knows it.
	Hangs time.Duration
	// IdleClientHangs is true if a client that only waits has lost its connection through an old holder, and has got no reset.
	IdleClientHangs bool
}

// ZeroWeightPod is a pod to which the node By gives weight 0.
type ZeroWeightPod struct{ Name, Node string }

// Break is the end of a connection.
type Break struct {
	Backend, Why string
	// Node is the node that took the connection, if the stage knows it.
	Node string
	// Waited is how long the client had been waiting for an answer.
	Waited time.Duration
}

// Link is what a switch could find out.
type Link struct {
	// Holders has the nodes that answer ARP or NDP for each VIP.
	Holders map[netip.Addr][]string
	// ARPRate is the most ARP packets that a node has sent within a second, since the last call. It is 0 if the stage does not count them.
	ARPRate int
}

// Answer is the name of a pod, a node or the server, and whether it saw the client's address.
type Answer struct {
	Backend   string
	SawClient bool
}

// FirstAddresses returns the first address of the pool in each family.
func (l Layout) FirstAddresses() []netip.Addr {
	return []netip.Addr{netip.MustParsePrefix(l.Pool[0]).Addr(), netip.MustParsePrefix(l.Pool[1]).Addr()}
}
