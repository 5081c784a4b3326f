package nftables

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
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
	// Handovers and the guard of forwarding need IPVS, so their rules are never saved there.
	saved := withGatewaysAndRanges(allForwardings())
	saved.ForwardGuards = nil
	mustSync(t, table, saved)
	saveAndLoad(t, "nft")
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
