// Package reference keeps docs/reference.md equal to the code. Only tests import it: a test of each
// program checks the section of that program, and the tests of this package check the annotations
// and metrics. With FAIRLEAD_GENERATE set, the same tests rewrite their sections (make reference).
package reference

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CheckProgram checks the section with the commands and flags of a program. The test must run in
// the directory of the program.
func CheckProgram(t *testing.T, root *cobra.Command) {
	t.Helper()
	commands := table("command", "effect")
	var flags []string              // as rows of a table
	takers := map[string][]string{} // the commands that take each of them
	var visit func(*cobra.Command)
	visit = func(c *cobra.Command) {
		if c.Runnable() {
			commands += row("`"+strings.TrimSuffix(c.UseLine(), " [flags]")+"`", c.Short)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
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
	// Flags that the same commands take share a table. The most special flags come first.
	slices.SortStableFunc(flags, func(a, b string) int { return len(takers[a]) - len(takers[b]) })
	for len(flags) > 0 {
		group := takers[flags[0]]
		text += "\nFlags of " + strings.Join(group, ", ") + ":\n" + table("flag", "default", "meaning")
		flags = slices.DeleteFunc(flags, func(line string) bool {
			if !slices.Equal(takers[line], group) {
				return false
			}
			text += line
			return true
		})
	}
	check(t, "../..", root.DisplayName(), text)
}

func flagRow(f *pflag.Flag) string {
	name, value := "`--"+f.Name+"`", ""
	if f.Shorthand != "" {
		name += ", `-" + f.Shorthand + "`"
	}
	if f.DefValue != "" && f.DefValue != "[]" {
		value = "`" + f.DefValue + "`"
	}
	return row(name, value, strings.TrimSuffix(f.Usage+": "+f.Deprecated, ": "))
}

func table(columns ...string) string {
	return "\n" + row(columns...) + strings.Repeat("|---", len(columns)) + "|\n"
}

func row(cells ...string) string {
	line := "|"
	for _, cell := range cells {
		cell = strings.NewReplacer("|", `\|`, "<", `\<`, "*", `\*`).Replace(cell)
		line += " " + strings.Join(strings.Fields(cell), " ") + " |"
	}
	return line + "\n"
}

// check compares the text below a heading of the page with want. top is the top of the repository.
func check(t *testing.T, top, heading, want string) {
	t.Helper()
	path := top + "/docs/reference.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	heading = "\n## " + heading + "\n"
	before, rest, _ := strings.Cut(string(page), heading)
	got, after, more := strings.Cut(rest, "\n## ")
	if more {
		after = "\n## " + after
	}
	if os.Getenv("FAIRLEAD_GENERATE") != "" {
		err = os.WriteFile(path, []byte(before+heading+want+after), 0o644)
	} else if diff := cmp.Diff(got, want); diff != "" {
		err = fmt.Errorf("docs/reference.md is stale: run make reference (-page +code):\n%s", diff)
	}
	if err != nil {
		t.Fatal(err)
	}
}
