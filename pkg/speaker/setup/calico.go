package setup

import (
	"net"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// findCalico looks for the devices of Calico on this node.
func findCalico() model.Calico {
	devices, _ := net.Interfaces() // without the list, the callers give their general advice
	return model.CalicoOf(model.Map(devices, func(device net.Interface) string { return device.Name }))
}

// CalicoUsesIPIP reports whether Calico has given tunl0 an address. It then drops the IP-in-IP packets of all senders
// that it does not know, before any other firewall sees them.
func CalicoUsesIPIP() bool {
	tunnel, err := net.InterfaceByName("tunl0")
	if err != nil {
		return false
	}
	addresses, _ := tunnel.Addrs()
	return findCalico().IsPresent && slices.ContainsFunc(addresses, func(a net.Addr) bool {
		address, isIP := a.(*net.IPNet)
		return isIP && address.IP.IsGlobalUnicast()
	})
}

// checkCalicoNodePorts warns a host of fairlead-lb that is also a node with Calico's eBPF data plane. For the VIPs of a
// cluster, the controller reads Calico's settings and reports the same.
func checkCalicoNodePorts(calico model.Calico) []sysctl.Finding {
	if !calico.UsesEBPF {
		return nil
	}
	return []sysctl.Finding{{
		What: "Calico", State: sysctl.Note,
		Why:    "a VIP must offer only its own ports",
		Detail: "Calico's eBPF data plane serves all NodePorts at the VIPs of this host, unless its settings exclude them",
		Remedy: "add the VIPs to spec.bpfExcludeCIDRsFromNAT of FelixConfiguration default",
	}}
}
