package topology

import (
	"fmt"
	"net/netip"

	"github.com/fairlead/fairlead/e2e/lab/machine"
)

// Member returns the name of the host with the API server and the etcd member of node i.
func Member(i int) string { return ControlPlane + "-" + Node(i) }

// Primary returns the family of the Service kubernetes, which has only one.
func (f Families) Primary() Families { return Families{V4: f.V4, V6: !f.V4} }

// KubernetesService returns the cluster IP of the Service kubernetes.
func (f Families) KubernetesService() netip.Addr { return f.ServiceCIDRs()[0].Addr().Next() }

// MemberAddress returns the address of the API server and the etcd member of node i.
func (f Families) MemberAddress(i int) netip.Addr { return f.memberLink(i, 2)[0].Addr() }

// MemberGateway returns the control plane's address towards the member of node i.
func (f Families) MemberGateway(i int) netip.Addr { return f.memberLink(i, 1)[0].Addr() }

func (f Families) memberLink(i, end int) []netip.Prefix {
	return f.Primary().prefixes(fmt.Sprintf("172.30.%d.%d/30", 200+i, end), fmt.Sprintf("fd30:1:%d::%d/64", 200+i, end))
}

// MemberHost returns the host of node i's member. The control plane's end of the link is MemberPeerNetwork.
func (f Families) MemberHost(i int) machine.Host {
	link := machine.Link{Name: Interface, Kind: machine.Veth, Peer: machine.Peer{Host: ControlPlane, Name: memberPort(i)}}
	return machine.Host{Name: Member(i), Private: true, Network: machine.Network{
		Sysctls: sysctls, Links: []machine.Link{link},
		Addresses: on(Interface, f.memberLink(i, 2)), Routes: f.defaultRoutes(f.memberLink(i, 1)),
	}}
}

// MemberPeerNetwork returns the control plane's end of the link to the member of node i.
func (f Families) MemberPeerNetwork(i int) machine.Network {
	return machine.Network{Addresses: on(memberPort(i), f.memberLink(i, 1))}
}

// KubernetesServiceNetwork returns the fabric's route to the Service kubernetes, for nodes without kube-proxy.
func (f Families) KubernetesServiceNetwork() machine.Network {
	service := f.KubernetesService()
	return machine.Network{Routes: f.routes([]netip.Prefix{netip.PrefixFrom(service, service.BitLen())}, f.API())}
}

func memberPort(i int) string { return fmt.Sprintf("api%d", i) }
