package netif

import (
	"net/netip"
	"os/exec"
	"testing"
)

func TestKernelPodLinkChangesWithThePod(t *testing.T) {
	const veth = "ip link add pod up type veth peer name inner; ip link set inner up; "
	for plugin, attach := range map[string]string{
		"routed": "ip route add $0 dev pod",
		"bridged": `ip link set pod master cni0; ip route replace $0 dev cni0
			bridge fdb add 02:00:00:00:00:07 dev pod master static; ip neigh replace $0 lladdr 02:00:00:00:00:07 dev cni0`,
	} {
		t.Run(plugin, func(t *testing.T) {
			k := realKernel(t)
			runIP(t, "link add cni0 up type bridge")
			for _, text := range []string{"10.244.1.7", "fd44::7"} {
				pod := netip.MustParseAddr(text)
				check(t, exec.Command("sh", "-ec", veth+attach, text).Run())
				first := k.PodLink(pod, 0)
				runIP(t, "neigh flush dev cni0 nud permanent")
				if again := k.PodLink(pod, first); first == 0 || again != first {
					t.Errorf("%s is behind interface %d, and then behind %d", pod, first, again)
				}
				runIP(t, "link set inner down")
				if k.PodLink(pod, first) == first {
					t.Errorf("%s is behind an interface without a carrier", pod)
				}
				runIP(t, "link delete pod")
				check(t, exec.Command("sh", "-ec", veth+attach, text).Run())
				if k.PodLink(pod, first) == first {
					t.Errorf("the next pod with %s has the same interface", pod)
				}
				runIP(t, "link delete pod")
			}
		})
	}
}
