package nft

import (
	"crypto/sha256"
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestCompiledRulesBelongToTheTexts(t *testing.T) {
	for compiled, l := range map[string]*layout{mainCompiled: mainLayout, outsideCompiled: outsideLayout} {
		var source string
		for _, p := range l.parts {
			text, err := os.ReadFile("rules/" + p.name + ".nft")
			if err != nil {
				t.Fatal(err)
			}
			source += string(text)
			rules := 0
			for _, chain := range p.chains {
				rules += len(p.rules[chain])
			}
			if comments := strings.Count(string(text), `comment "`); rules != comments {
				t.Errorf("%s.nft has %d comments for %d rules: each rule needs one", p.name, comments, rules)
			}
		}
		if !strings.Contains(compiled, fmt.Sprintf("source %x\n", sha256.Sum256([]byte(source)))) {
			t.Errorf("%s.nft or another text of its table has changed: run make generate", l.parts[0].name)
		}
	}
}
