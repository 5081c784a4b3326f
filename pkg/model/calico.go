package model

import "strings"

// CalicoEBPFDevice exists on every node on which Calico's eBPF data plane runs with its default settings.
const CalicoEBPFDevice = "bpfin.cali"

// Calico is what the devices of a node tell about that network plugin.
type Calico struct {
	IsPresent bool
	// UsesEBPF is true if Calico replaces kube-proxy. It then serves all NodePorts at every local address, before nftables
	// sees a packet.
	UsesEBPF bool
}

// CalicoOf finds Calico among the names of a node's devices.
func CalicoOf(devices []string) (c Calico) {
	for _, name := range devices {
		c.UsesEBPF = c.UsesEBPF || name == CalicoEBPFDevice
		c.IsPresent = c.IsPresent || strings.HasPrefix(name, "cali") || strings.Contains(name, ".cali")
	}
	return c
}
