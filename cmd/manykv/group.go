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
			var names []string
			for _, c := range cmd.Commands() {
				names = append(names, c.Name())
			}
			list := strings.Join(names, ", ")
			if len(args) == 0 {
				return exitcode.Usagef("%s needs a command: %s", cmd.CommandPath(), list)
			}
			return exitcode.Usagef("unknown command %q of %s, want one of: %s", args[0], cmd.CommandPath(), list)
		},
	}
	g.AddCommand(commands...)
	return g
}
