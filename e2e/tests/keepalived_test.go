package tests

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// The usual files of a kubeadm cluster: haproxy before the API servers, and keepalived with a script that asks haproxy.
const (
	apiVIP  = "10.87.120.30"
	apiPort = "4300"

	apiHAProxy = `global
  maxconn 200
defaults
  mode tcp
  timeout connect 1s
  timeout client 30s
  timeout server 30s
  option redispatch 1
listen apiserver
  bind *:` + apiPort + `
  server n1 172.30.201.2:6443 check inter 1s fall 2
  server n2 172.30.202.2:6443 check inter 1s fall 2
  server n3 172.30.203.2:6443 check inter 1s fall 2
`
	apiCheck  = "#!/bin/sh\nexec curl -sfk -o /dev/null https://localhost:" + apiPort + "/version\n"
	apiNotify = "#!/bin/sh\necho \"$@\" > /run/state\n"

	apiKeepalived = `global_defs {
    script_user root
}
vrrp_script check_apiserver {
    script "/run/check.sh"
    interval 2
    timeout 5
    weight -10
    fall 2
    rise 2
    user nobody
}
vrrp_instance VI_1 {
    state BACKUP
    interface eth0
    virtual_router_id 51
    priority %d
    authentication {
        auth_type PASS
        auth_pass 42
    }
    virtual_ipaddress {
        ` + apiVIP + `/16
    }
    track_script {
        check_apiserver
    }
    notify /run/notify.sh
}
`
)

var apiHosts = []string{"n1", "n2", "n3"}

// writeFileOnHost writes a file that only root may change.
func writeFileOnHost(t *testing.T, s *scenario.Scenario, host, path, mode, text string) {
	t.Helper()
	must(t, s.Exec(t.Context(), host, cluster.Stdio{In: strings.NewReader(text)}, "sh", "-c", `cat > $0 && chmod $1 $0`, path, mode))
}

// keepalivedSite is three control-plane nodes.
type keepalivedSite struct {
	*scenario.Scenario
	t                           *testing.T
	stopHAProxy, stopKeepalived map[string]func()
}

func (k keepalivedSite) startHAProxy(host string) {
	k.stopHAProxy[host] = k.RunInBackground(k.t, host, apiHAProxy, "cat > /run/haproxy.cfg && exec haproxy -db -f /run/haproxy.cfg")
}

// waitForHolder waits until only one of some hosts has the VIP, and the API answers there and at their localhost.
func (k keepalivedSite) waitForHolder(holder string, hosts ...string) {
	k.t.Helper()
	ask := func(address string) string { return "curl -sSk -m 3 https://" + address + ":" + apiPort + "/version" }
	waitForVIP(k.t, k.Scenario, netip.MustParseAddr(apiVIP), holder, hosts)
	waitForOutput(k.t, k.Scenario, "client", ask(apiVIP), "gitVersion")
	for _, host := range hosts {
		waitForOutput(k.t, k.Scenario, host, ask("localhost"), "gitVersion")
		waitForOutput(k.t, k.Scenario, host, ask(apiVIP), "gitVersion")
	}
	waitForOutput(k.t, k.Scenario, holder, "cat /run/state", "INSTANCE VI_1 MASTER")
}

// start runs haproxy and keepalived on all hosts, and returns the lb.yaml that their files convert to.
func (k keepalivedSite) start() string {
	convert := []string{"fairlead-lb", "convert", "--hosts", "10.87.0.1,10.87.0.2,10.87.0.3"}
	for i, host := range apiHosts {
		config, path := fmt.Sprintf(apiKeepalived, 102-i), "/run/"+host+".conf"
		writeFileOnHost(k.t, k.Scenario, host, "/run/check.sh", "755", apiCheck)
		writeFileOnHost(k.t, k.Scenario, host, "/run/notify.sh", "755", apiNotify)
		writeFileOnHost(k.t, k.Scenario, host, path, "644", config)
		writeFileOnHost(k.t, k.Scenario, "client", path, "644", config)
		convert = append(convert, path)
		k.startHAProxy(host)
		k.stopKeepalived[host] = k.RunInBackground(k.t, host, "", "exec keepalived --dont-fork --log-console --vrrp --use-file "+path)
	}
	var file, notes strings.Builder
	err := k.Exec(k.t.Context(), "client", cluster.Stdio{Out: &file, Err: &notes}, convert...)
	k.t.Logf("%s\n%s", &notes, &file)
	must(k.t, err)
	return file.String()
}

// TestKeepalivedIsReplacedHostByHost follows docs/tasks/keepalived.md. Then haproxy dies, and then the holder.
func TestKeepalivedIsReplacedHostByHost(t *testing.T) {
	if os.Getenv("FAIRLEAD_KEEPALIVED") == "" {
		t.Skip("needs a lab with three API servers: run make test-lab NAME=keepalived")
	}
	s, ctx := connect(t)
	k := keepalivedSite{s, t, map[string]func(){}, map[string]func(){}}
	file := k.start()
	k.waitForHolder("n1", apiHosts...)
	for _, host := range slices.Backward(apiHosts) {
		writeFileOnHost(t, s, host, "/run/lb.yaml", "644", file)
		_, err := s.Output(ctx, host, "fairlead-lb", "check", "/run/lb.yaml")
		must(t, err)
		k.stopKeepalived[host]()
		s.RunInBackground(t, host, "", "exec fairlead-lb --config /run/lb.yaml")
		if host != "n1" {
			waitForOutput(t, s, host, "fairlead-lb status", "uses the address")
		}
		k.waitForHolder("n1", apiHosts...)
	}

	k.stopHAProxy["n1"]()
	k.waitForHolder("n2", "n2", "n3")
	waitForOutput(t, s, "n1", "cat /run/state", "INSTANCE VI_1 BACKUP 92")
	waitForBalancedVIP(t, s, "n2", apiVIP, "the failed check of n1", func(vip standalone.VIPStatus) bool {
		return vip.Holder == "n2" && containsAll(vip.Why, "n1", "check_apiserver")
	})
	t.Logf("without haproxy on n1:\n%s", balancerStatus(t, s, "n2"))

	k.stopHAProxy["n3"]()
	k.stopHAProxy["n2"]()
	waitForBalancedVIP(t, s, "n3", apiVIP, "failed checks on all hosts", allHostsFail)
	findHolder(t, s, netip.MustParseAddr(apiVIP), apiHosts...)
	for _, host := range apiHosts {
		k.startHAProxy(host)
	}
	k.waitForHolder("n1", apiHosts...)

	must(t, s.Fault(ctx, cluster.PowerOff, "n1"))
	k.waitForHolder("n2", "n2", "n3")
}
