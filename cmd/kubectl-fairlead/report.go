package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/bugreport"
	"github.com/fairlead/fairlead/pkg/diagnose/collect"
)

const reportLong = `Collect diagnostics for a bug report into one archive. It contains the output of
status and why, Fairlead's objects, Nodes, Services with their EndpointSlices
and NetworkPolicies, events, and the controller and speaker logs. For each node
it also contains the VIP table and the output of fairlead-speaker check.

The command does not read Secrets. It redacts the values of environment
variables and of other programs' annotations, health check payloads, URL query
strings, and anything else that looks like a password. Names and IP addresses
are not redacted, so review the archive before you share it.

Anything that cannot be read is skipped, and listed in the output and in the
archive. The exit status is 0 if the archive was written, and 2 if it was not.`

const reportExample = `  # Write fairlead-report-TIME.tar.gz
  kubectl fairlead report

  # Include the speakers of only two nodes, and choose the file name
  kubectl fairlead report --nodes node-1,node-2 --file bug.tar.gz`

// defaultLogLines is how many lines of a log a report has by default.
const defaultLogLines = 5000

// reportOptions are the flags of report.
type reportOptions struct {
	output, file string
	nodes        []string
	logLines     int64
}

func reportCommand(conn *connection) *cobra.Command {
	var o reportOptions
	cmd := &cobra.Command{
		Use:     "report",
		Short:   "Collect diagnostics for a bug report into one archive",
		Long:    reportLong,
		Example: reportExample,
		Args:    cobra.NoArgs,
		RunE:    conn.withReader(o.run),
	}
	addOutputFlag(cmd, &o.output, "output format for the list of contents: json or yaml; if empty, text")
	cmd.Flags().StringVarP(&o.file, "file", "f", "", "path of the archive, which must not exist yet; if empty, "+
		"fairlead-report-TIME.tar.gz")
	cmd.Flags().StringSliceVar(&o.nodes, "nodes", nil,
		"comma-separated nodes from which to collect speaker logs, VIP tables and checks; if empty, all nodes")
	cmd.Flags().Int64Var(&o.logLines, "log-lines", defaultLogLines, "number of recent lines to collect from each log")
	return cmd
}

func (o *reportOptions) run(cmd *cobra.Command, reader *collect.Reader, _ []string) error {
	if o.logLines < 1 {
		return fmt.Errorf("invalid --log-lines=%d: must be at least 1, for example %d", o.logLines, defaultLogLines)
	}
	if o.file == "" {
		o.file = "fairlead-report-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
	}

	file, err := os.OpenFile(o.file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("cannot create the archive: %w. Use --file to specify a path that does not exist yet", err)
	}
	archive := bugreport.New(file, time.Now())
	err = reader.BugReport(cmd.Context(), archive, o.nodes, o.logLines)
	contents, errArchive := archive.Close()
	if err := errors.Join(err, errArchive, file.Close()); err != nil {
		return errors.Join(err, os.Remove(o.file))
	}

	result := struct {
		Archive string `json:"archive"`
		bugreport.Contents
	}{o.file, contents}
	return printResult(cmd.OutOrStdout(), o.output, result, func(w io.Writer) error {
		fmt.Fprintf(w, "Wrote %s with %d files. It contains names and IP addresses, so review it before you share "+
			"it.\n", o.file, len(contents.Files))
		const shown = 10
		for _, line := range contents.Unread[:min(len(contents.Unread), shown)] {
			fmt.Fprintln(w, "Not read:", line)
		}
		if more := len(contents.Unread) - shown; more > 0 {
			fmt.Fprintf(w, "Not read: %d more, see unread.txt in the archive\n", more)
		}
		return nil
	})
}
