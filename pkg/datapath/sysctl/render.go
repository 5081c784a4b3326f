package sysctl

import (
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
)

// Missing returns the findings that need action by a person.
func Missing(findings []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(findings), func(f Finding) bool {
		return f.State != NeedsYou
	})
}

// Render returns the findings as a table with the item, its state and its purpose. Findings with a
// problem are followed by details and the remedy.
func Render(findings []Finding) string {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "ITEM\tSTATE\tWHY")
	for _, f := range findings {
		fmt.Fprintf(w, "%s\t%s\t%s\n", f.What, f.State, f.Why)
	}
	_ = w.Flush() // writing to a Builder cannot fail
	lines := strings.Split(strings.TrimSuffix(table.String(), "\n"), "\n")

	var out strings.Builder
	fmt.Fprintln(&out, strings.TrimRight(lines[0], " "))
	for i, f := range findings {
		fmt.Fprintln(&out, strings.TrimRight(lines[i+1], " "))
		if f.Detail != "" {
			fmt.Fprintf(&out, "    found:  %s\n", f.Detail)
		}
		if f.Remedy != "" && (f.State == NeedsYou || f.State == Note) {
			fmt.Fprintf(&out, "    remedy: %s\n", f.Remedy)
		}
	}
	return out.String()
}
