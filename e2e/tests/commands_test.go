package tests

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
)

// programPath returns the path of a program of this build.
func programPath(t *testing.T, name string) string {
	t.Helper()
	path, err := filepath.Abs("../../bin/" + name)
	must(t, err)
	return path
}

// TestCleanupRefusesBesideARunningProgram runs cleanup as on the host, and as in containers that see neither the
// processes nor the files of the host.
func TestCleanupRefusesBesideARunningProgram(t *testing.T) {
	s, ctx := connect(t)
	vip := netip.MustParseAddr("10.87.120.12")
	s.Serve(t, "n3", "http:8081")
	s.StartBalancerForTest(t, "n1", "/run/lb.yaml", fmt.Sprintf(lbFile, vip))
	s.WaitForAnswer(t, "client", vip, 80)
	for name, way := range map[string]string{"fairlead-speaker": "DaemonSet", "fairlead-lb": "systemctl stop"} {
		const container = "unshare --pid --fork --mount-proc "
		for command, sign := range map[string]string{
			"%s cleanup":             "process",
			container + "%s cleanup": "lock",
			container + "%s cleanup --state-dir=/run/other": "metrics",
		} {
			command = fmt.Sprintf(command, programPath(t, name))
			out, err := s.Output(ctx, "n1", "sh", "-c", command+" 2>&1; echo status $?")
			must(t, err)
			for _, part := range []string{sign, "nothing was removed", way, "status 1"} {
				if !strings.Contains(out, part) {
					t.Errorf("%s does not say %q:\n%s", command, part, out)
				}
			}
		}
	}
	s.WaitForAnswer(t, "client", vip, 80)
}

// TestCheckChangesNothing runs check on a host that no speaker has prepared.
func TestCheckChangesNothing(t *testing.T) {
	s, ctx := connect(t)
	const script = `state() { sysctl net.ipv4.vs net.ipv4.ip_forward net.ipv6.conf.all net.netfilter.nf_conntrack_tcp_be_liberal
			ipvsadm -L --timeout; ls -A /run; nft list tables; ip link add last type dummy; ip -o link | cut -d: -f2; }
		mount -t tmpfs none /run; state >/dev/null; ip link delete last
		before=$(state); index=$(ip -o link show last | cut -d: -f1); ip link delete last
		$0 check && $0 check --placement=isolated || exit
		[ "$before" = "$(state)" ] && [ $((index + 1)) = $(ip -o link show last | cut -d: -f1) ] && echo unchanged`
	out, err := s.Output(ctx, "client", "unshare", "--net", "--mount", "sh", "-c", script, programPath(t, "fairlead-speaker"))
	if err != nil || !strings.HasSuffix(out, "unchanged") || !strings.Contains(out, "the value is 0, and") {
		t.Errorf("error %v:\n%s", err, out)
	}
}
