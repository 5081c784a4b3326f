package control

import (
	"net/netip"
	"strings"

	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// ServicePort is the port of the Service kubernetes.
const ServicePort = 443

// MemberEtcd returns the command line of the etcd member of node i. The first nodes have a member each.
func (p *Plane) MemberEtcd(i, members int) []string {
	peer := func(i int) string {
		return "http://" + netip.AddrPortFrom(p.families.MemberAddress(i), etcdPeerPort).String()
	}
	var all []string
	for k := 1; k <= members; k++ {
		all = append(all, topology.Node(k)+"="+peer(k))
	}
	name := topology.Node(i)
	return append(p.etcd("etcd-"+name, peer(i), strings.Join(all, ",")), "--name="+name)
}

// MemberAPIServer returns the command line of the API server of node i. As with kubeadm, it uses only the etcd member
// beside it.
func (p *Plane) MemberAPIServer(i int) []string {
	address := p.families.MemberAddress(i)
	return p.apiServer(address, address)
}

// MemberAddress returns the address of the API server of node i.
func (p *Plane) MemberAddress(i int) netip.AddrPort {
	return netip.AddrPortFrom(p.families.MemberAddress(i), p.Address().Port())
}

// EtcdURL returns the URL of etcd for programs on its host.
func (p *Plane) EtcdURL() string { return p.loopback(etcdPort) }

// WriteServiceKubeconfig is like WriteKubeconfig, but names the Service kubernetes, as the environment of a pod does.
func (p *Plane) WriteServiceKubeconfig(path, token string) error {
	service := netip.AddrPortFrom(p.families.KubernetesService(), ServicePort)
	return p.writeKubeconfig(path, "https://"+service.String(), token)
}

// NodeLifecycleManager is like ControllerManager, with the controller that gives up nodes whose kubelet is silent.
func (p *Plane) NodeLifecycleManager() []string {
	return p.controllerManager(append([]string{"node-lifecycle-controller"}, controllers...))
}
