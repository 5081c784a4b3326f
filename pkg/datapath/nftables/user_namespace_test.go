package nftables

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// The test runs itself again in a user namespace. Older kernels accept all rules there, and newer ones reject those
// that modify headers.
func TestKernelTableWorksInAUserNamespace(t *testing.T) {
	const inside = "FAIRLEAD_IN_USER_NAMESPACE"
	if os.Getenv(inside) == "" {
		netnstest.Require(t)
		again := exec.Command("unshare", "--map-root-user", "--net", os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), inside+"=1")
		if out, err := again.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	table, _ := realTable(t)
	permitted := exec.Command("nft", "--check", "table inet t { chain c { tcp dport set 0; }; }").Run() == nil
	if table.Rewrites() != permitted {
		t.Errorf("the kernel permits writes into headers: %v, and the table has them: %v", permitted, table.Rewrites())
	}
	if !mustSync(t, table, stateWithAllRules()) || mustSync(t, table, stateWithAllRules()) {
		t.Error("the first Sync must write, and the second must not")
	}
	// In a user namespace nft cannot enlarge its socket buffer, which limits the size of a file that it loads.
	mustSync(t, table, withoutIPVS(withGatewaysAndRanges(allForwardings())))
	saveAndLoad(t, "nft")
}

// withoutIPVS returns the part of a state that a node in a user namespace can have.
func withoutIPVS(all model.NodeState) (s model.NodeState) {
	s.Uplinks, s.Gateways, s.Egress, s.ClusterNetworks, s.HostPortRedirects = all.Uplinks, all.Gateways, all.Egress, all.ClusterNetworks, all.HostPortRedirects
	for _, vip := range all.VIPs {
		s.VIPs = append(s.VIPs, &model.VIP{
			Addr: vip.Addr, Exposed: vip.Exposed, ServiceProxyFrontends: vip.ServiceProxyFrontends, SourceRanges: vip.SourceRanges, DeniedLocally: vip.DeniedLocally,
		})
	}
	return s
}

func TestKernelTableWithoutWritesKeepsAllOtherRules(t *testing.T) {
	table, _ := realTable(t)
	mustSync(t, table, stateWithAllRules())
	want := strings.Split(nft(t, "--terse", "list", "ruleset"), "\n")
	nft(t, "flush ruleset")
	table.layout = table.layout.withoutHeaderWrites()
	mustSync(t, table, stateWithAllRules())
	got := strings.Split(nft(t, "--terse", "list", "ruleset"), "\n")
	if len(got) != len(want) {
		t.Fatalf("the table has %d lines, want %d", len(got), len(want))
	}
	for i, line := range want {
		writes := strings.Contains(strings.NewReplacer("mark set", "", "zone set", "").Replace(line), " set ")
		if idle := strings.Contains(got[i], "continue comment"); idle != writes || !writes && got[i] != line {
			t.Errorf("%s has become %s", line, got[i])
		}
	}
}
