package product

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// defaults are the default capabilities of a container in containerd and CRI-O.
var defaults = []string{
	"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD",
	"NET_BIND_SERVICE", "NET_RAW", "SETFCAP",
	"SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
}

// Confine returns a command line prefix that limits a process to the capabilities of its
// container.
func Confine(security *corev1.SecurityContext) []string {
	if security == nil {
		security = &corev1.SecurityContext{}
	}
	if security.Privileged != nil && *security.Privileged {
		return nil
	}
	granted, all := capabilities(security.Capabilities)
	if all {
		return nil
	}
	bounding := "-all"
	for _, c := range granted {
		bounding += ",+" + strings.ToLower(c)
	}
	argv := []string{"setpriv", "--inh-caps=-all", "--bounding-set=" + bounding}
	if escalation := security.AllowPrivilegeEscalation; escalation != nil && !*escalation {
		argv = append(argv, "--no-new-privs")
	}
	return append(argv, "--")
}

func hasToken(pod corev1.PodSpec) bool {
	return pod.AutomountServiceAccountToken == nil || *pod.AutomountServiceAccountToken
}

// asUser adds the pod's user to the result of Confine. A pod with a token stays root, who owns the kubeconfig.
func asUser(pod corev1.PodSpec, confine []string) []string {
	security := pod.SecurityContext
	if hasToken(pod) || confine == nil || security == nil || security.RunAsUser == nil || security.RunAsGroup == nil {
		return confine
	}
	return slices.Insert(confine, 1, fmt.Sprint("--reuid=", *security.RunAsUser), fmt.Sprint("--regid=", *security.RunAsGroup),
		"--clear-groups")
}

// capabilities returns the capabilities of a container, sorted. all is true if it has every
// capability.
func capabilities(c *corev1.Capabilities) (granted []string, all bool) {
	if c == nil {
		return defaults, false
	}
	add, drop := names(c.Add), names(c.Drop)
	if slices.Contains(add, "ALL") {
		return nil, true
	}
	if !slices.Contains(drop, "ALL") {
		granted = slices.Clone(defaults)
		granted = slices.DeleteFunc(granted, func(name string) bool {
			return slices.Contains(drop, name)
		})
	}
	granted = append(granted, add...)
	slices.Sort(granted)
	return slices.Compact(granted), false
}

func names(capabilities []corev1.Capability) []string {
	var out []string
	for _, c := range capabilities {
		out = append(out, strings.TrimPrefix(strings.ToUpper(string(c)), "CAP_"))
	}
	return out
}
