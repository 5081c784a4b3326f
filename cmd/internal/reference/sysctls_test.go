package reference

import (
	"go/ast"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

const sysctlsIntro = `
Speakers and ~fairlead-lb~ set these sysctls, and most of them affect the whole node. The controller, the relay and the manifests set none.
[~fairlead-speaker check~](../start/requirements.md#check-a-node) shows whether a node has the basic values, and
[the source](../../pkg/datapath/sysctl/list.go) gives the reason for each.

The column "when" describes a speaker, and "with IPVS" means that the kernel has IPVS. ~fairlead-lb~ sets
[only what its VIPs need](../tasks/standalone.md#what-changes-on-a-host). The [isolated datapath](../operate/isolated.md) sets the
sysctls of IPVS in its own network namespace. ~IFACE~ stands for the name of an interface.
`

const sysctlsDetails = `
Fairlead also raises the [TCP idle timeout](limits.md#idle-timeouts) of all IPVS services. If it loads the module ~ip_vs~, it passes
~conn_tab_bits=20~, unless the host configures another size for the connection table.

## Router advertisements

Once IPv6 forwarding is on for all interfaces, a new interface ignores router advertisements, as a link to a pod or container should.
If a new interface needs them, set ~accept_ra=2~ on it.

## expire_nodest_conn

The value of ~net.ipv4.vs.expire_nodest_conn~ is normally 0. It is 1 for 10 s after a start or the removal of a backend, during some drains and node failures,
and while another program uses IPVS. Even then it is 0 for a moment while Fairlead [sorts backends](../develop/moves.md#the-order-of-backends).

## Restore the original values

Most sysctls stay set when no VIP needs them any longer. A speaker records the original values in ~/run/fairlead/sysctls.json~.
~cleanup~ restores each value, unless another program has changed it since.
Pods and containers may depend on these sysctls, so they stay, except that ~fairlead-lb cleanup~ turns forwarding off on a host without containers and VPNs:

`

// TestReferenceHasAllSysctls lists what package sysctl declares.
func TestReferenceHasAllSysctls(t *testing.T) {
	rows, staying := table("sysctl", "value", "when", "effect on other traffic"), ""
	var above []string
	for _, entry := range sysctl.List() {
		cells := []string{"`" + entry.Name + "`", entry.Value, entry.When, entry.Effect}
		if entry.Reason == "" || slices.Contains(cells, "") {
			t.Errorf("%s needs a value, a time, a reason and an effect: %+v", entry.Name, entry)
		}
		rows += row(withoutRepeats(cells, above)...)
		above = cells
		if entry.Stays {
			staying += "- `" + entry.Name + "`\n"
		}
	}
	checkPage(t, "sysctls.md", "Sysctls", strings.ReplaceAll(sysctlsIntro+rows+sysctlsDetails+staying, "~", "`"))
}

// withoutRepeats shortens the long cells that equal those of the row above.
func withoutRepeats(cells, above []string) []string {
	cells = slices.Clone(cells)
	for i, text := range above {
		if cells[i] == text && len(strings.Fields(text)) > 5 {
			cells[i] = "as above"
		}
	}
	return cells
}

const sysctlPackage = "/pkg/datapath/sysctl/"

// TestSysctlsAreDeclared fails if package sysctl creates or changes a setting without calling registerSetting, because List
// would then miss it.
func TestSysctlsAreDeclared(t *testing.T) {
	declared := 0
	inspectProductCode(t, func(node ast.Node, at token.Position) bool {
		if !strings.Contains(at.Filename, sysctlPackage) {
			return false
		}
		switch n := node.(type) {
		case *ast.FuncDecl:
			return n.Name.Name != "forInterface" // skip the method "on", which only fills in an interface name
		case *ast.CallExpr:
			if types.ExprString(n.Fun) == "registerSetting" {
				declared++
				return false
			}
		case *ast.CompositeLit:
			if makesSetting(n) {
				t.Errorf("%s: declare this sysctl in list.go", at)
			}
		case *ast.AssignStmt:
			for _, target := range n.Lhs {
				if field, ok := target.(*ast.SelectorExpr); ok && (field.Sel.Name == "path" || field.Sel.Name == "value") {
					t.Errorf("%s: declare another sysctl in list.go instead of changing %s", at, types.ExprString(field))
				}
			}
		}
		return true
	})
	if listed := len(sysctl.List()); declared != listed {
		t.Errorf("registerSetting is called in %d places, but List has %d entries: call it once for each package variable", declared, listed)
	}
}

// makesSetting reports whether a composite literal is a setting, or contains one whose type is elided.
func makesSetting(literal *ast.CompositeLit) bool {
	name := types.ExprString(literal.Type)
	return name == "setting" || strings.HasSuffix(name, "]setting") && slices.ContainsFunc(literal.Elts, func(element ast.Expr) bool {
		if pair, ok := element.(*ast.KeyValueExpr); ok {
			element = pair.Value
		}
		_, isLiteral := element.(*ast.CompositeLit)
		return isLiteral
	})
}

var (
	writesFile   = regexp.MustCompile(`\b(os\.(WriteFile|Create)\(|O_WRONLY|O_RDWR)`)
	findsSysctls = regexp.MustCompile(`"[^"\s]*proc/sys|\bProcSysNet\b|(?m:^package sysctl$)`)
	runsSysctl   = regexp.MustCompile(`exec\.Command(Context)?\([^)]*sysctl"`)
	setsInScript = regexp.MustCompile(`(?m)^[^#\n]*(\bsysctls:|sysctl\.(d|conf)\b|\bsysctl["', ]+(-|\w+\.)|(>|tee) *\S*/proc/sys)`)
)

// TestOnlyOnePlaceWritesSysctls fails for a program, manifest or package that sets a sysctl without package sysctl.
func TestOnlyOnePlaceWritesSysctls(t *testing.T) {
	allowedWrites := map[string]int{
		sysctlPackage + "sysctls.go":     1, // the function that sets a sysctl
		sysctlPackage + "undo.go":        2, // writing the undo record, and restoring a value
		"/pkg/datapath/netnstest/lan.go": 1, // only tests import it
	}
	for _, dir := range []string{"/cmd", "/pkg", "/manifests", "/charts/fairlead/templates", "/charts/fairlead/values.yaml", "/packaging", "/Dockerfile"} {
		err := filepath.WalkDir(top+dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/testdata/") {
				return err
			}
			name, content := strings.TrimPrefix(path, top), read(t, path)
			var sets bool
			if strings.HasSuffix(name, ".go") {
				writes := len(writesFile.FindAllString(content, -1))
				sets = writes > allowedWrites[name] && findsSysctls.MatchString(content) || runsSysctl.MatchString(content)
			} else {
				sets = setsInScript.MatchString(content)
			}
			if sets {
				t.Errorf("%s seems to set a sysctl: declare it in %slist.go, and let that package write it", name, sysctlPackage)
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
