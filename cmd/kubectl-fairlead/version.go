package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/version"
)

func versionCommand(conn *connection) *cobra.Command {
	var output string
	var onlyClient bool
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Print the versions of the plugin, controllers and speakers",
		Example: "  kubectl fairlead version\n  kubectl fairlead version --client -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			versions := collect.Versions{Plugin: version.String()}
			if !onlyClient {
				if err := readVersions(cmd.Context(), conn, &versions); err != nil {
					fmt.Fprintln(cmd.ErrOrStderr(), "Cannot read the versions in the cluster:", printable.Line(err.Error()))
				}
			}
			return printResult(cmd.OutOrStdout(), output, versions, func(w io.Writer) error { return writeVersions(w, versions) })
		},
	}

	addOutputFlag(cmd, &output, "output format: json or yaml; if empty, text")
	cmd.Flags().BoolVar(&onlyClient, "client", false, "print only the plugin's version, without contacting the cluster")
	return cmd
}

func readVersions(ctx context.Context, conn *connection, versions *collect.Versions) error {
	reader, err := conn.connect()
	if err != nil {
		return err
	}
	return reader.ReadVersions(ctx, versions)
}

func writeVersions(w io.Writer, versions collect.Versions) error {
	lines := []string{"Plugin:      " + versions.Plugin}
	for _, image := range versions.Controllers {
		lines = append(lines, "Controllers: "+image)
	}
	for _, release := range slices.Sorted(maps.Keys(versions.Speakers)) {
		lines = append(lines, fmt.Sprintf("Speakers:    %s (%d)", release, versions.Speakers[release]))
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}
