package sysctl

import (
	"os"
	"path/filepath"
)

// hostUsers is the user namespace of the host itself (include/uapi/linux/nsfs.h, USER_NS_INIT_INO).
const hostUsers = "user:[4026531837]"

// InUserNamespace reports whether this process is in an unprivileged container, such as one of Incus, Proxmox or
// rootless Docker. Its capabilities count for nftables, but not for IPVS.
func InUserNamespace() bool { return inUserNamespace("/proc") }

func inUserNamespace(proc string) bool {
	namespace, err := os.Readlink(filepath.Join(proc, "self", "ns", "user"))
	return err == nil && namespace != hostUsers // a kernel without user namespaces has no link
}

// UserNamespaceRemedy says how to get out of a user namespace.
const UserNamespaceRemedy = "use a virtual machine or a privileged container"

// withoutIPVS names the cause in the finding about IPVS. Neither a module nor a capability would help.
func withoutIPVS(finding Finding) Finding {
	finding.State = NeedsYou
	finding.Remedy = UserNamespaceRemedy
	finding.Detail = "the kernel does not allow IPVS in a user namespace, such as in an unprivileged container"
	return finding
}
