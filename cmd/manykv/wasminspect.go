package main

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/wasi"
)

const wasmInspectHelp = `Show the imports and exports of a WebAssembly guest, and whether 'manykv wasm run' can
run it. --json prints the same information as one JSON object.

Exit codes: 0 the guest can run; 1 it cannot run, or is not a guest; 2 usage error.`

func wasmInspectCommand(t *terminal.Terminal) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "inspect GUEST.wasm",
		Short: "Show a guest's imports and exports, and whether it can run",
		Long:  wasmInspectHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			return inspectGuest(cmd.Context(), t, args[0])
		},
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print JSON")
	return cmd
}

func inspectGuest(ctx context.Context, t *terminal.Terminal, file string) (err error) {
	binary, err := readGuest(file)
	if err != nil {
		return err
	}
	host, err := wasi.Open(ctx, wasi.Config{MemoryBytes: wasi.MaxMemoryBytes})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, host.Close(ctx)) }()
	report, err := host.Inspect(ctx, binary)
	if err != nil {
		return err
	}
	if t.AsJSON {
		err = t.Out.JSON(guestView(report))
	} else {
		showGuest(t.Out, report)
	}
	if err == nil && report.Problem != nil {
		return exitcode.Exit{Code: exitcode.Failed}
	}
	return err
}

// guestJSON is the output of --json.
type guestJSON struct {
	Kind     string       `json:"kind"` // component, core module
	Versions []string     `json:"keyvalue_versions"`
	Imports  []importJSON `json:"imports"`
	Exports  []exportJSON `json:"exports"`
	Program  bool         `json:"program"` // it can be run without --invoke
	HTTP     bool         `json:"http"`    // it answers requests by wasi:http
	Runs     bool         `json:"runs"`
	Problem  string       `json:"problem,omitempty"`
}

type importJSON struct {
	Module  string `json:"module"`
	Name    string `json:"name"`
	Missing string `json:"missing,omitempty"`
	Server  string `json:"served_by,omitempty"` // store, WASI preview 1, WASI 0.2
}

type exportJSON struct {
	Name      string `json:"name"`
	Type      string `json:"type"`
	Invocable bool   `json:"invocable"`
}

func guestView(r *wasi.Report) guestJSON {
	v := guestJSON{Kind: kindOf(r), Versions: append([]string{}, r.Versions...), Program: r.Program, HTTP: r.HTTP, Runs: r.Problem == nil}
	v.Imports, v.Exports = []importJSON{}, []exportJSON{}
	for _, i := range r.Imports {
		v.Imports = append(v.Imports, importJSON(i))
	}
	for _, e := range r.Exports {
		v.Exports = append(v.Exports, exportJSON(e))
	}
	if r.Problem != nil {
		v.Problem = r.Problem.Error()
	}
	return v
}

func kindOf(r *wasi.Report) string {
	if r.Component {
		return "component"
	}
	return "core module"
}

func showGuest(out *terminal.Output, r *wasi.Report) {
	out.Printf("kind: %s\n", kindOf(r))
	versions := "none"
	if len(r.Versions) > 0 {
		versions = strings.Join(r.Versions, ", ")
	}
	out.Printf("wasi:keyvalue: %s\nimports:\n", versions)
	rows := [][]string{}
	for _, i := range r.Imports {
		state := "ok: " + i.Server
		if strings.HasPrefix(i.Module, "wasi:sockets/") {
			state += ", which refuses every socket"
		}
		if i.Missing != "" {
			state = "missing: " + i.Missing
		}
		rows = append(rows, []string{"  " + i.Module, i.Name, state})
	}
	out.Table(false, rows)
	out.Printf("exports:\n")
	rows = rows[:0]
	for _, e := range r.Exports {
		how := ""
		switch {
		case e.Invocable:
			how = "--invoke " + e.Name
		case e.Name == "_start" || strings.HasPrefix(e.Name, "wasi:cli/run@"):
			how = "the program"
		case r.HTTP && strings.HasPrefix(e.Name, "wasi:http/incoming-handler@"):
			how = "manykv wasm serve"
		}
		rows = append(rows, []string{"  " + e.Name, e.Type, how})
	}
	out.Table(false, rows)
	if r.Problem != nil {
		out.Printf("cannot run: %v\n", r.Problem)
		return
	}
	out.Printf("can run\n")
}
