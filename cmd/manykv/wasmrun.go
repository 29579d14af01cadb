package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

const wasmRunHelp = `Run a WebAssembly guest that uses wasi:keyvalue, version 0.2.0-draft or 0.2.0-draft2,
or Spin's fermyon:spin/key-value@2.0.0, with its buckets stored in a cluster:

  manykv wasm run hello.wasm --bucket-map =files --invoke hello
  manykv wasm run program.wasm --bucket-map =files -- an argument

The guest is a core module or a component; use 'manykv wasm inspect' to check whether it
can run. By default its program runs (the function _start), with the arguments after --,
the command's standard input, output and error, and the variables given by --env.

--invoke calls an exported function without parameters instead, and prints the text it
returns. The function returns nothing, a string, or a result<string, string>, whose err
means failure. A core module does not declare its result type: specify it with --returns.
` + guestHelp + `

Exit codes: 0 success; 1 failure: the guest could not run, violated the interface,
exceeded --run-timeout, or its function returned an err; 2 usage error. Any other code
comes from the guest itself, which may also exit with 1 or 2.`

// wasmRun is one run of a guest.
type wasmRun struct {
	guest
	invoke  string
	returns string
	stats   bool
	limit   time.Duration
}

func wasmRunCommand(t *cli) *cobra.Command {
	var r wasmRun
	cmd := &cobra.Command{
		Use:   "run GUEST.wasm [ARGUMENT...]",
		Short: "Run a guest's program, or one of its functions",
		Long:  wasmRunHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && r.invoke != "" {
				return exitcode.Usagef("--invoke %s: an invoked function takes no arguments", r.invoke)
			}
			return r.run(cmd.Context(), t, args)
		},
	}
	cmd.Flags().StringVar(&r.invoke, "invoke", "", "call this exported function instead of running the program")
	cmd.Flags().StringVar(&r.returns, "returns", "", "result type of the function in a core module: string or result")
	cmd.Flags().BoolVar(&r.stats, "stats", false, "at the end, print the calls, keys and time of each function on standard error")
	cmd.Flags().DurationVar(&r.limit, "run-timeout", 0, "time limit of the guest; 0 means no limit")
	return r.flags(t, cmd, 1024)
}

func (r *wasmRun) run(ctx context.Context, t *cli, args []string) error {
	returns, ok := map[string]wasi.Returns{"": wasi.ReturnsKnown, "string": wasi.ReturnsString, "result": wasi.ReturnsResult}[r.returns]
	switch {
	case !ok:
		return exitcode.Usagef("--returns %q, want string or result", r.returns)
	case r.returns != "" && r.invoke == "":
		return exitcode.Usagef("--returns works only with --invoke")
	case r.limit < 0:
		return exitcode.Usagef("--run-timeout %v, want 0 or more", r.limit)
	}
	var stats *wasi.Stats
	if r.stats {
		stats = new(wasi.Stats)
		defer showStats(t.Err, stats)
	}
	return r.start(ctx, ctx, t, args[0], stats, func(guest *wasi.Guest, process wasi.Process) error {
		if r.limit > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeoutCause(ctx, r.limit, fmt.Errorf("it took longer than %v (--run-timeout)", r.limit))
			defer cancel()
		}
		process.Args, process.Stdin = args, t.In
		if r.invoke != "" {
			text, err := guest.Invoke(ctx, process, r.invoke, returns)
			if err == nil && text != "" {
				t.Out.Printf("%s\n", strings.TrimSuffix(text, "\n"))
			}
			return ownExit(err)
		}
		err := guest.Run(ctx, process)
		switch {
		case errors.Is(err, kv.ErrInvalid) && guest.AnswersHTTP():
			err = exitcode.Hint(err, "it answers HTTP requests: use 'manykv wasm serve'")
		case errors.Is(err, kv.ErrInvalid):
			err = exitcode.Hint(err, "--invoke NAME calls a function")
		}
		return ownExit(err)
	})
}

// ownExit turns a guest's exit code into the program's.
func ownExit(err error) error {
	if exit, ok := errors.AsType[*wasi.ExitError](err); ok {
		return exitcode.Exit{Code: int(min(exit.Code, 255))} // the guest has printed its error
	}
	return err
}

// showStats prints statistics of the guest's calls.
func showStats(out *terminal.Output, stats *wasi.Stats) {
	rows := [][]string{{"function", "version", "calls", "keys", "time", "time/call"}}
	for _, c := range stats.Counts() {
		rows = append(rows, []string{
			c.Function, c.Version, fmt.Sprint(c.Calls), fmt.Sprint(c.Keys),
			c.Time.Round(time.Microsecond).String(), (c.Time / time.Duration(c.Calls)).Round(10 * time.Nanosecond).String(),
		})
	}
	out.Table(false, rows)
}
