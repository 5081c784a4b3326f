package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/e2e/cluster"
)

func membersCommand() *cobra.Command {
	var output string
	command := &cobra.Command{
		Use: "members", Short: "List the nodes' API servers and etcd members, with their clients", Args: args(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			lab, err := cluster.NewLab()
			if err != nil {
				return err
			}
			members, err := lab.Members(rootContext())
			if err != nil {
				return err
			}
			return table(output, members, "NODE\tOFF\tLEADER\tENDPOINT\tCLIENTS", func(w io.Writer) {
				for _, m := range members {
					var clients []string
					for _, name := range slices.Sorted(maps.Keys(m.Clients)) {
						clients = append(clients, fmt.Sprintf("%s=%d", name, m.Clients[name]))
					}
					_, _ = fmt.Fprintf(w, "%s\t%t\t%t\t%t\t%s\n", m.Node, m.Off, m.Leader, m.Endpoint, strings.Join(clients, ","))
				}
			})
		},
	}
	command.Flags().StringVarP(&output, "output", "o", "", "json, or a table if empty")
	return command
}
