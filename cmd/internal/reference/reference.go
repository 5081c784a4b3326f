// Package reference keeps the generated pages of docs/reference equal to the code. Only tests import it:
// a test of each program checks the section of that program, and the tests of this package check the
// other pages. With FAIRLEAD_GENERATE set, the same tests rewrite the pages (make reference).
package reference

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CheckProgram checks a program's section in docs/reference/commands.md against its commands and flags. The test must
// run in the program's directory. The flags in leftOut are documented elsewhere.
func CheckProgram(t *testing.T, root *cobra.Command, leftOut ...string) {
	t.Helper()
	commands := table("command", "effect")
	var flags []string              // the table row of each flag
	takers := map[string][]string{} // for each row, the commands that accept the flag

	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		if c.Runnable() {
			commands += row("`"+strings.TrimSuffix(c.UseLine(), " [flags]")+"`", c.Short)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if slices.Contains(leftOut, f.Name) {
				return
			}
			line, taker := flagRow(f), "`"+strings.TrimPrefix(c.CommandPath(), root.CommandPath()+" ")+"`"
			if c == root && c.PersistentFlags().Lookup(f.Name) != nil {
				taker = "all commands"
			}
			if takers[line] == nil {
				flags = append(flags, line)
			}
			takers[line] = append(takers[line], taker)
		})
		for _, sub := range c.Commands() {
			visit(sub)
		}
	}
	visit(root)

	text := ""
	if root.HasSubCommands() {
		text = commands
	}
	text += flagTable(flags, takers, root.HasSubCommands())
	checkSection(t, "../../docs/reference/commands.md", root.DisplayName(), text)
}

// flagTable returns the table of a program's flags. takers has the commands that accept each flag. The flags that the
// fewest commands accept come first.
func flagTable(rows []string, takers map[string][]string, hasCommands bool) string {
	if !hasCommands {
		return table("flag", "default", "meaning") + strings.Join(rows, "")
	}
	text := table("command", "flag", "default", "meaning")
	byTakers := func(a, b string) int { return len(takers[a]) - len(takers[b]) }
	for _, line := range slices.SortedStableFunc(slices.Values(rows), byTakers) {
		text += "| " + strings.Join(takers[line], ", ") + " " + line
	}
	return text
}

func flagRow(f *pflag.Flag) string {
	name, value := "`--"+f.Name+"`", ""
	if f.Shorthand != "" {
		name += ", `-" + f.Shorthand + "`"
	}
	if f.DefValue != "" && f.DefValue != "[]" {
		value = "`" + f.DefValue + "`"
	}
	return row(name, value, f.Usage)
}

func table(columns ...string) string {
	return "\n" + row(columns...) + strings.Repeat("|---", len(columns)) + "|\n"
}

func row(cells ...string) string {
	line := "|"
	for _, cell := range cells {
		cell = strings.NewReplacer("|", `\|`, "<", "&lt;", "*", `\*`).Replace(cell)
		line += " " + strings.Join(strings.Fields(cell), " ") + " |"
	}
	return line + "\n"
}

// checkSection compares the text below a heading of a page with want.
func checkSection(t *testing.T, path, heading, want string) {
	t.Helper()
	heading = "\n## " + heading + "\n"
	before, rest, _ := strings.Cut(read(t, path), heading)
	_, after, more := strings.Cut(rest, "\n## ")
	if more {
		after = "\n## " + after
	}
	checkFile(t, path, before+heading+want+after)
}

// checkFile compares a file with want, or rewrites the file.
func checkFile(t *testing.T, path, want string) {
	t.Helper()
	if os.Getenv("FAIRLEAD_GENERATE") != "" {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(read(t, path), want); diff != "" {
		t.Fatalf("%s is stale: run make reference (-page +code):\n%s", path, diff)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}
