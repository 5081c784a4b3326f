package model

// MissingModule names a kernel module that frontends with default settings need, and that a node does not have. The
// zero value means that nothing is missing.
type MissingModule struct {
	// Module is ModuleIPVS or ModuleMaglev.
	Module string `json:"module"`
	// Instead is another IPVS scheduler that the kernel does have, or "".
	Instead string `json:"instead,omitempty"`
}

// The kernel modules of IPVS, and of its default scheduler.
const (
	ModuleIPVS   = "ip_vs"
	ModuleMaglev = "ip_vs_mh"
)
