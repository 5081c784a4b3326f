package scenario

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
)

// aliveVIPTemplate is a VIP of an alive.yaml, with the keys that users of the soft data-centre load
// balancer know.
const aliveVIPTemplate = `- vip:
    vip: "%s"
    id: %d
    interface: "eth0"
    check_interval: 1
    peer: [%s]
    kube_lock: {kubecfgs: ["/live/cfg/kubecfg/kubecfg01.conf"]}
  ipvs:
    ips: [%s]
    ports:
    - port: 8080
      virtual_server_config: |
        delay_loop 1
        lb_algo rr
        lb_kind NAT
        protocol TCP
      raw_check: |
        TCP_CHECK {
          connect_timeout 1
          connect_port 8080
        }
`

// AliveYAML returns an alive.yaml for the hosts n1 and n2. It has two VIPs in front of the web
// servers of an app.
func (s *Scenario) AliveYAML(
	ctx context.Context, app string, vip4, vip6 netip.Addr,
) (string, error) {
	pods, err := s.Pods(ctx)
	if err != nil {
		return "", err
	}
	var servers4, servers6 []string
	for _, pod := range pods {
		if pod.Labels["app"] != app {
			continue
		}
		for _, addr := range pod.Addresses {
			if addr.Is4() {
				servers4 = append(servers4, fmt.Sprintf("%q", addr))
			} else {
				servers6 = append(servers6, fmt.Sprintf("%q", addr))
			}
		}
	}
	return "instances:\n" +
		fmt.Sprintf(aliveVIPTemplate, vip4, 20, `"10.87.0.1", "10.87.0.2"`, strings.Join(servers4, ", ")) +
		fmt.Sprintf(aliveVIPTemplate, vip6, 102, `"fd87::2", "fd87::1"`, strings.Join(servers6, ", ")), nil
}
