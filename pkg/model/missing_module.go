package model

// MissingModule is what a node's kernel lacks for frontends with default settings. The zero value lacks nothing.
type MissingModule struct {
	// Module is ModuleIPVS or ModuleMaglev.
	Module string `json:"module"`
	// Instead is a scheduler that the kernel has, if it has any.
	Instead string `json:"instead,omitempty"`
}

// The kernel modules of IPVS, and of its default scheduler.
const (
	ModuleIPVS   = "ip_vs"
	ModuleMaglev = "ip_vs_mh"
)
