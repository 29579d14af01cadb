package main

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Features that all commands share: checked arguments, aliases and hints for the names used by other tools,
// examples, -o as an alias of --json, days in durations, completion.

// aliases of commands, by their path below manykv.
var aliases = map[string][]string{
	"keys": {"ls"}, "set": {"put"}, "delete": {"rm", "del"},
	"bucket list": {"ls"}, "bucket delete": {"rm", "del"},
	"node list": {"ls"}, "node remove": {"rm", "del"}, "node undrain": {"uncordon"},
	"shard list": {"ls"},
	"user list":  {"ls"}, "user remove": {"rm", "del", "delete"},
	"context list": {"ls"}, "context remove": {"rm", "del", "delete"},
}

// foreignNames are other tools' names for a command, for "Did you mean this?".
var foreignNames = map[string][]string{
	"get-many": {"mget"}, "set-many": {"mset"}, "delete-many": {"mdel", "unlink"},
	"keys": {"scan"}, "count": {"dbsize"}, "incr": {"incrby"}, "expire": {"persist", "ttl", "pexpire"},
	"export": {"backup", "dump"}, "import": {"restore", "load"}, "node": {"member", "nodes"}, "context": {"config"},
	"user": {"acl", "auth", "role", "users"},
}

// equip adds the shared features to a command and its subcommands.
func (t *cli) equip(cmd *cobra.Command) {
	path := pathOf(cmd)
	cmd.Aliases = append(cmd.Aliases, aliases[path]...)
	cmd.SuggestFor = foreignNames[path]
	if lines := examples[path]; lines != "" {
		cmd.Example = "  " + strings.ReplaceAll(strings.TrimSpace(lines), "\n", "\n  ")
	}
	if cmd.Args == nil && cmd.Runnable() {
		cmd.Args = asUsed
	}
	outputFlag(cmd)
	durationFlags(cmd)
	t.completes(cmd)
	for _, c := range cmd.Commands() {
		t.equip(c)
		// To find the subcommand after flags, cobra needs the flags on the parent command, too.
		if connectsToCluster(c) && cmd.Flags().Lookup("addr") == nil {
			t.connectionFlags(cmd.Flags())
			outputFlag(cmd)
		}
	}
}

func pathOf(cmd *cobra.Command) string {
	return strings.TrimPrefix(strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()), " ")
}

// runnable returns the commands below parent that do something, in the order of the help texts.
func runnable(parent *cobra.Command) (all []*cobra.Command) {
	for _, c := range parent.Commands() {
		if c.IsAvailableCommand() && !c.HasSubCommands() {
			all = append(all, c)
		} else if c.IsAvailableCommand() {
			all = append(all, runnable(c)...)
		}
	}
	return all
}

func isShared(flag *pflag.Flag) bool {
	_, shared := flag.Annotations[isGlobal]
	return shared
}

// connectsToCluster reports whether a command has the flags of a connection.
func connectsToCluster(cmd *cobra.Command) bool {
	addr := cmd.Flags().Lookup("addr")
	return addr != nil && isShared(addr)
}

// partition divides flags into the shared ones and the command's own.
func partition(flags *pflag.FlagSet) (shared, own *pflag.FlagSet) {
	shared, own = pflag.NewFlagSet("", pflag.ContinueOnError), pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(flag *pflag.Flag) {
		if isShared(flag) {
			shared.AddFlag(flag)
		} else {
			own.AddFlag(flag)
		}
	})
	return shared, own
}

// usageApart makes usage texts list the shared flags separately, below the command's own.
func usageApart(usual func(*cobra.Command) error) func(*cobra.Command) error {
	return func(cmd *cobra.Command) error {
		shared, _ := partition(cmd.LocalFlags())
		hide := func(hidden bool) { shared.VisitAll(func(flag *pflag.Flag) { flag.Hidden = hidden }) }
		hide(true)
		err := usual(cmd)
		hide(false)
		if err == nil && shared.HasFlags() {
			cmd.Printf("\nGlobal Flags:\n%s", shared.FlagUsages())
		}
		return err
	}
}
