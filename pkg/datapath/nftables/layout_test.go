package nftables

import (
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestCompiledRulesBelongToTheTexts(t *testing.T) {
	for compiled, l := range map[string]*tableLayout{mainCompiled: mainLayout, outsideCompiled: outsideLayout} {
		var source string
		for _, p := range l.ruleFiles {
			text, err := os.ReadFile("rules/" + p.name + ".nft")
			if err != nil {
				t.Fatal(err)
			}
			source += string(text)
			rules := 0
			for _, chain := range p.chains {
				rules += len(p.ruleComments[chain])
			}
			if comments := strings.Count(string(text), `comment "`); rules != comments {
				t.Errorf("%s.nft has %d comments for %d rules: each rule needs one", p.name, comments, rules)
			}
		}
		if !strings.Contains(compiled, fmt.Sprintf("source %x\n", sha256.Sum256([]byte(source)))) {
			t.Errorf("%s.nft or another text of its table has changed: run make generate", l.ruleFiles[0].name)
		}
	}
}

// identifyContent detects a part by the rules in a chain that no other part uses, so each part needs such a chain.
func TestEachPartHasAChainOfItsOwn(t *testing.T) {
	for _, p := range mainLayout.ruleFiles {
		have, intact := mainLayout.identifyContent(ruleCommentsOf([]*ruleFile{p}))
		if !intact || !slices.Equal(have.ruleFiles, []string{p.name}) {
			t.Errorf("%s.nft is taken for %v, intact: %v", p.name, have.ruleFiles, intact)
		}
	}
}

func TestKernelATableWithoutVIPsHasNoChains(t *testing.T) {
	table, _ := realTable(t)
	for _, state := range []model.NodeState{{}, example, {}} {
		mustSync(t, table, state)
		if chains := nft(t, "list chains"); strings.Contains(chains, "chain") != (len(state.VIPs) > 0) {
			t.Errorf("with %d VIPs there are these chains:\n%s", len(state.VIPs), chains)
		}
	}
}

func TestKernelOwnChainsAreNoDropChains(t *testing.T) {
	table, _ := realTable(t)
	mustSync(t, table, example)
	for _, hook := range []string{"input", "forward"} {
		if found, err := firewall.DropChains(t.Context(), hook); len(found) > 0 || err != nil {
			t.Errorf("hook %s: found %v; error %v", hook, found, err)
		}
	}
}
