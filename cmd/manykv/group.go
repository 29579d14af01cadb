package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/exitcode"
)

// group creates a command that only has subcommands. For a misspelt subcommand, cobra
// alone would print help and return exit code 0.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	g := &cobra.Command{
		Use:   use + " COMMAND",
		Short: short,
		Args:  cobra.ArbitraryArgs,

		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return exitcode.Usagef("%s needs a command: %s", cmd.CommandPath(), names(cmd.Commands()))
			}
			return exitcode.Usagef("unknown command %q of %s, want one of: %s", args[0], cmd.CommandPath(), names(cmd.Commands()))
		},
	}
	g.AddCommand(commands...)
	return g
}

func names(commands []*cobra.Command) string {
	var list []string
	for _, c := range commands {
		list = append(list, c.Name())
	}
	return strings.Join(list, ", ")
}
