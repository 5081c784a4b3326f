package main

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"sigs.k8s.io/yaml"
)

// addOutputFlag gives a command the flag --output, and checks its value before the command runs.
func addOutputFlag(cmd *cobra.Command, output *string, usage string) {
	cmd.Flags().StringVarP(output, "output", "o", "", usage)
	formats := cobra.FixedCompletions([]string{"json", "yaml"}, cobra.ShellCompDirectiveNoFileComp)
	_ = cmd.RegisterFlagCompletionFunc("output", formats) // it fails only for an unknown flag
	cmd.PreRunE = func(*cobra.Command, []string) error {
		if *output != "" && *output != "json" && *output != "yaml" {
			return fmt.Errorf("invalid --output=%s: must be json or yaml", *output)
		}
		return nil
	}
}

// printResult prints value as JSON or YAML, according to --output. Without that flag it calls writeText.
func printResult(w io.Writer, output string, value any, writeText func(io.Writer) error) error {
	if output == "" {
		return writeText(w)
	}
	text, err := json.MarshalIndent(value, "", "  ")
	if err == nil && output == "yaml" {
		text, err = yaml.JSONToYAML(text)
	}
	if err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	_, err = fmt.Fprintln(w, string(text))
	return err
}
