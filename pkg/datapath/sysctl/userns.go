package sysctl

import (
	"os"
	"path/filepath"
)

// hostUsers is the target of the link /proc/self/ns/user in the host's initial user namespace
// (include/uapi/linux/nsfs.h, USER_NS_INIT_INO).
const hostUsers = "user:[4026531837]"

// InUserNamespace reports whether this process is in an unprivileged container, such as one of Incus, Proxmox or
// rootless Docker. The kernel allows such a process to configure nftables, but not IPVS.
func InUserNamespace() bool { return inUserNamespace("/proc") }

func inUserNamespace(proc string) bool {
	namespace, err := os.Readlink(filepath.Join(proc, "self", "ns", "user"))
	return err == nil && namespace != hostUsers // a kernel without user namespaces has no link
}

// UserNamespaceRemedy says how to get out of a user namespace.
const UserNamespaceRemedy = "use a virtual machine or a privileged container"

// blameUserNamespace rewrites the IPVS finding to say that the user namespace is the cause. The usual remedy would be wrong,
// because neither loading a module nor adding a capability helps there.
func blameUserNamespace(finding Finding) Finding {
	finding.State = NeedsYou
	finding.Remedy = UserNamespaceRemedy
	finding.Detail = "the kernel does not allow IPVS in a user namespace, such as in an unprivileged container"
	return finding
}
