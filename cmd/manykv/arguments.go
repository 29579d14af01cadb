package main

import (
	"fmt"
	"math"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/exitcode"
)

// minusMark marks negative numbers before the flags are parsed, because they look like
// flags. The arguments of a process cannot contain a NUL.
const minusMark = "\x00"

var negativeNumber = regexp.MustCompile(`^-[0-9]+$`)

// markNegatives marks the negative numbers among args, except the values of flags.
func markNegatives(root *cobra.Command, args []string) []string {
	cmd, _, err := root.Find(args)
	out := append([]string{}, args...) // not nil: that would mean os.Args
	if err != nil || cmd.HasSubCommands() {
		return out
	}
	for i, arg := range out {
		if negativeNumber.MatchString(arg) && (i == 0 || !takesNext(cmd, out[i-1])) {
			out[i] = minusMark + arg
		}
	}
	return out
}

// takesNext reports whether arg is a flag whose value is the next argument.
func takesNext(cmd *cobra.Command, arg string) bool {
	name, ok := strings.CutPrefix(arg, "--")
	if !ok {
		return false
	}
	flag := cmd.Flags().Lookup(name)
	return flag != nil && flag.NoOptDefVal == ""
}

// unmark removes the marks.
func unmark(args []string) {
	for i := range args {
		args[i] = strings.TrimPrefix(args[i], minusMark)
	}
}

// asUsed checks the number of a command's arguments against its Use line: KEY...
// stands for one or more, [KEY=VALUE...] for any number.
func asUsed(cmd *cobra.Command, args []string) error {
	unmark(args)
	names := strings.Fields(cmd.Use)[1:]
	minArgs, maxArgs := len(names), len(names)
	if maxArgs > 0 {
		last := names[maxArgs-1]
		if strings.HasPrefix(last, "[") {
			minArgs--
		}
		if strings.Contains(last, "...") {
			maxArgs = math.MaxInt
		}
	}
	does := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	switch {
	case len(args) < minArgs:
		missing := names[len(args):minArgs]
		verb := "are"
		if len(missing) == 1 {
			verb = "is"
		}
		list := ""
		if strings.HasPrefix(missing[len(missing)-1], "KEY...") {
			list = "; - reads a list of keys from standard input"
		}
		return exitcode.Usagef("%s %s missing%s", enumerate(missing), verb, list)
	case len(args) > maxArgs && maxArgs == 0:
		return exitcode.Usagef("%s takes no arguments, got %q", does, args[0])
	case len(args) > maxArgs:
		more := ""
		if many := manyOf(cmd); many != nil {
			more = fmt.Sprintf("; '%s' takes any number of keys", many.CommandPath())
		}
		return exitcode.Usagef("%s takes %s, got %d arguments%s", does, enumerate(names), len(args), more)
	default:
		return nil
	}
}

// manyOf returns the command for many keys that corresponds to cmd; nil if there is none.
func manyOf(cmd *cobra.Command) *cobra.Command {
	many, _, err := cmd.Root().Find([]string{cmd.Name() + "-many"})
	if err != nil || many == cmd.Root() {
		return nil
	}
	return many
}

// enumerate formats names like "BUCKET, KEY and VALUE".
func enumerate(names []string) string {
	list := strings.NewReplacer("...", "", "[", "", "]", "").Replace(strings.Join(names, ", "))
	if i := strings.LastIndex(list, ", "); i >= 0 {
		list = list[:i] + " and " + list[i+len(", "):]
	}
	return list
}

// knownTopic checks the arguments of help: cobra would return exit code 0 for unknown commands.
func knownTopic(cmd *cobra.Command, args []string) error {
	unmark(args)
	_, rest, err := cmd.Root().Find(args)
	if err != nil || len(rest) > 0 {
		return exitcode.Usagef("unknown command %q", strings.Join(args, " "))
	}
	return nil
}
