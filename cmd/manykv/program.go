package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/wait"
)

// program is one run of the binary.
type program struct {
	*cli
	service
	account string // directory of the service account, in a pod (kube.AccountDir)
	windows bool   // there are no commands that run nodes or read their data
}

// run executes the command in args and returns the exit code.
func (p *program) run(ctx context.Context, args []string) int {
	stdin := wait.Interruptible(ctx, p.In)
	defer func() { _ = stdin.Close() }() // always nil
	p.In = stdin
	root := p.root()
	begun := false // the command line was valid
	root.PersistentPreRun = func(*cobra.Command, []string) { begun = true }
	args = markNegatives(root, args)
	root.SetArgs(args)
	root.SetIn(p.In)
	root.SetOut(p.Out)
	root.SetErr(p.Err)
	cmd, err := checkCommandLine(root, args)
	if err == nil {
		cmd, err = root.ExecuteContextC(ctx)
	}
	if err == nil {
		err = p.Out.Failure()
	}
	code := p.report(cmd, err, begun)
	if by, ok := errors.AsType[interruption](context.Cause(ctx)); ok && errors.Is(err, context.Canceled) {
		return by.exitCode()
	}
	return code
}

// report prints the error of a command, if any, and returns its exit code.
func (p *program) report(cmd *cobra.Command, err error, begun bool) int {
	exit, decided := errors.AsType[exitcode.Exit](err)
	switch {
	case err == nil:
		return 0
	case decided && exit.Err == nil:
		return exit.Code
	case !begun || exit.Code == exitcode.Misused:
		p.Err.Printf("manykv: %v\nusage: %s\nSee '%s --help'.\n", err, cmd.UseLine(), cmd.CommandPath())
		return exitcode.Misused
	}
	p.Err.Printf("manykv: %v\n", err)
	if decided {
		return exit.Code
	}
	if hint := p.hint(cmd, err); hint != "" {
		p.Err.Printf("hint: %s\n", hint)
	}
	return exitcode.Failed
}

const rootHelp = `manykv is a replicated, sharded key-value store that reads and writes many keys in one
call.

Start a cluster on this machine, then use it from the same directory:

  manykv up
  manykv set files readme.txt "hello" --create
  manykv get files readme.txt` + rootExitsHelp

const rootExitsHelp = `

Exit codes: 0 success; 1 failure, including an invalid bucket name, key or value; 2
usage error: an unknown, missing or invalid command, flag, argument or setting. A
command with other exit codes lists them in its help.

Empty flags and arguments are refused, because they usually come from unset variables.
The exceptions are keys, values and the few flags for which empty has a meaning.

After Ctrl-C, every command cleans up and then dies of SIGINT, so that the script around
it stops too. SIGTERM and SIGHUP end unfinished work in the same way, but commands that
run until they are stopped, such as server, then exit with 0.`

// commands lists the commands by their section of the help text. Add new ones here.
func (p *program) commands() map[string][]*cobra.Command {
	t := p.cli
	return map[string][]*cobra.Command{
		"cluster": {
			upCommand(t),
			faultCommand(),
			serverCommand(t, &p.service, p.account),
			certCommand(t.Terminal),
			contextCommand(t),
			statusCommand(t),
			topCommand(t),
			healthCommand(t),
			checkCommand(t),
			nodeCommand(t),
			shardCommand(t),
			userCommand(t),
			backupCommand(t),
			restoreCommand(t),
			historyCommand(t),
			recoverCommand(t.Terminal),
			benchCommand(t),
			kubernetesCommand(t, p.account),
			debugCommand(t),
		},
		"data": {
			bucketCommand(t),
			getCommand(t),
			setCommand(t),
			deleteCommand(t),
			existsCommand(t),
			expireCommand(t),
			incrCommand(t),
			casCommand(t),
			watchCommand(t),
			getManyCommand(t),
			setManyCommand(t),
			deleteManyCommand(t),
			keysCommand(t),
			countCommand(t),
			copyCommand(t),
			importCommand(t),
			exportCommand(t),
			wasmCommand(t, &p.service),
		},
		"": {
			versionCommand(t.Terminal),
			manCommand(t.Terminal),
			{Use: "connection", Short: "How commands select a cluster: flags, environment, contexts", Long: connectionHelp},
		},
	}
}

func (p *program) root() *cobra.Command {
	root := &cobra.Command{
		Use:           "manykv",
		Short:         "A replicated, sharded key-value store: many keys in one call",
		Long:          rootHelp,
		Version:       version(),
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.AddGroup(
		&cobra.Group{ID: "data", Title: "Data:"},
		&cobra.Group{ID: "cluster", Title: "Clusters:"},
	)
	for section, commands := range p.commands() {
		for _, c := range commands {
			c.GroupID = section
		}
		root.AddCommand(commands...)
	}
	p.equip(root)
	if p.windows {
		clientOnly(root)
	}
	root.SetFlagErrorFunc(flagMistake)
	root.SetUsageFunc(usageApart(root.UsageFunc()))
	root.InitDefaultHelpCmd()
	for _, c := range root.Commands() {
		if c.Name() == "help" {
			c.Args = knownTopic
		}
	}
	return root
}

// parentCommand creates a command that only has subcommands. For a misspelt subcommand, cobra
// alone would print help and return exit code 0.
func parentCommand(use, short string, commands ...*cobra.Command) *cobra.Command {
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
