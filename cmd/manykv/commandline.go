package main

// The mistakes of scripts that parsing would hide: an unset shell variable leaves an empty value, which
// commands take for an omitted one, and a second value of a flag replaces the first.

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// emptyFlags are the flags for which an empty value has a meaning, by the first word of their commands.
var emptyFlags = map[string][]string{
	"get":    {"default"},
	"watch":  {"from"},                               // there is no token yet
	"wasm":   {"from", "watch", "read-only", "deny"}, // guests may open the empty identifier
	"bench":  {"ops"},                                // only fill the bucket
	"server": {"http", "api", "redis", "otlp"},       // off, whatever the file says
}

// emptyArguments are the arguments that may be empty, as Use lines name them.
var emptyArguments = []string{"KEY", "VALUE", "ARGUMENT"}

// selectors are the flags that select what a command works on. Users who repeat one expect all of
// its values to count. For other flags the last value wins, so that scripts can override a default.
var selectors = []string{
	"as", "bucket", "file", "from", "invoke", "key-column", "lost-shards", "prefix", "shard", "to",
	"to-config", "value-column", "watch",
}

// checkCommandLine returns the command that args name, and their first such mistake. It sets no flag, and leaves
// all other mistakes to cobra. Its errors show no values, because a URL may have a password.
func checkCommandLine(root *cobra.Command, args []string) (cmd *cobra.Command, mistake error) {
	cmd, args, _ = root.Find(args) // cobra reports an unknown command
	cmd.InitDefaultHelpFlag()
	given := make(map[string]string)
	err := cmd.Flags().ParseAll(args, func(flag *pflag.Flag, value string) error {
		earlier, repeated := given[flag.Name]
		given[flag.Name] = value
		switch {
		case value == "" && !mayBeEmpty(cmd, flag):
			mistake = fmt.Errorf("--%s is empty, perhaps because a variable is not set; give it a value, or omit the flag", flag.Name)
		case value != "" && flag.Value.Type() == "stringSlice" && slices.Contains(strings.Split(value, ","), ""):
			mistake = fmt.Errorf("--%s has an empty item, perhaps because a variable is not set", flag.Name)
		case isFlag(cmd, value) && !slices.Contains(args, "--"+flag.Name+"="+value): // the variable was not even quoted
			mistake = fmt.Errorf("--%s is followed by another flag, perhaps because a variable is not set; if that is its value, write --%[1]s=VALUE", flag.Name)
		case repeated && earlier != value && isSelector(flag):
			mistake = fmt.Errorf("--%s is repeated, but the flag takes only one value", flag.Name)
		}
		return mistake
	})
	if err != nil {
		return cmd, mistake
	}
	return cmd, checkEmptyArguments(cmd, cmd.Flags().Args())
}

func mayBeEmpty(cmd *cobra.Command, flag *pflag.Flag) bool {
	first, _, _ := strings.Cut(pathOf(cmd), " ")
	return slices.Contains(emptyFlags[first], flag.Name)
}

// isFlag reports whether arg is one of a command's long flags.
func isFlag(cmd *cobra.Command, arg string) bool {
	name, long := strings.CutPrefix(arg, "--")
	name, _, _ = strings.Cut(name, "=")
	return long && cmd.Flags().Lookup(name) != nil
}

// isSelector reports whether a flag is one of selectors, and does not collect a list.
func isSelector(flag *pflag.Flag) bool {
	_, isList := flag.Value.(pflag.SliceValue)
	isInterval := flag.Value.Type() == "duration" // as in status --watch
	return !isList && !isInterval && slices.Contains(selectors, flag.Name)
}

// checkEmptyArguments leaves surplus arguments to the command's own check.
func checkEmptyArguments(cmd *cobra.Command, args []string) error {
	names := strings.Fields(cmd.Use)[1:]
	for _, arg := range args {
		if len(names) == 0 {
			break
		}
		if name := strings.Trim(names[0], "[]."); arg == "" && !slices.Contains(emptyArguments, name) {
			return fmt.Errorf("%s is empty, perhaps because a variable is not set", name)
		}
		if !strings.Contains(names[0], "...") {
			names = names[1:]
		}
	}
	return nil
}
