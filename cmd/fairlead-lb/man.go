package main

import (
	"fmt"
	"strings"

	"github.com/cpuguy83/go-md2man/v2/md2man"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func manCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "man",
		Short: "Print the man page. Save it as /usr/local/share/man/man8/fairlead-lb.8, or read it with fairlead-lb man | man -l -",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := cmd.OutOrStdout().Write(manualPage(cmd.Root()))
			return err
		},
	}
}

// manualPage returns the help of all commands as a page for man(1).
func manualPage(root *cobra.Command) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "%% %q \"8\"\n# NAME\n%s \\- %s\n# SYNOPSIS\n**%[2]s** [COMMAND] [FLAGS]\n",
		strings.ToUpper(root.Name()), root.Name(), root.Short)
	fmt.Fprintf(&b, "# DESCRIPTION\n%s\n%s# COMMANDS\n", root.Long, flagsOf(root.NonInheritedFlags()))
	for _, command := range root.Commands() {
		if command.IsAvailableCommand() {
			text := command.Short
			if command.Long != "" {
				text = command.Long
			}
			fmt.Fprintf(&b, "### %s\n%s\n%s", command.Use, text, flagsOf(command.LocalNonPersistentFlags()))
		}
	}
	return md2man.Render([]byte(b.String()))
}

func flagsOf(flags *pflag.FlagSet) string {
	if help := flags.Lookup("help"); help != nil {
		help.Hidden = true
	}
	if !flags.HasAvailableFlags() {
		return ""
	}
	return "\n```\n" + flags.FlagUsagesWrapped(78) + "```\n"
}
