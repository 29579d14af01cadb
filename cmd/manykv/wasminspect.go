package main

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/wasi"
)

const wasmInspectHelp = `Show the interfaces that a WebAssembly guest imports, its exports, and whether manykv can
run it. --json prints one JSON object, which also lists each imported function.

Exit codes: 0 the guest can run; 1 it cannot run, or is not a guest; 2 usage error.`

func wasmInspectCommand(t *terminal.Terminal) *cobra.Command {
	var trapUnknown bool
	cmd := &cobra.Command{
		Use:   "inspect GUEST.wasm",
		Short: "Show a guest's imports and exports, and whether it can run",
		Long:  wasmInspectHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			return inspectGuest(cmd.Context(), t, args[0], trapUnknown)
		},
	}
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print JSON")
	trapFlag(cmd, &trapUnknown)
	return cmd
}

func inspectGuest(ctx context.Context, t *terminal.Terminal, file string, trapUnknown bool) (err error) {
	binary, err := readLimited(file, maxGuestBytes)
	if err != nil {
		return err
	}
	host, err := wasi.Open(ctx, wasi.Config{MemoryBytes: wasi.MaxMemoryBytes, TrapUnknownImports: trapUnknown})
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
	Missing  []string     `json:"missing_interfaces,omitempty"`
	Hint     string       `json:"hint,omitempty"`
}

type importJSON struct {
	Module  string `json:"module"`
	Name    string `json:"name"`
	Missing string `json:"missing,omitempty"`
	Server  string `json:"served_by,omitempty"` // store, WASI preview 1, WASI 0.2, trap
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
		v.Problem, v.Hint = r.Problem.Error(), importHint(r.Problem)
	}
	if missing, ok := errors.AsType[*wasi.ImportError](r.Problem); ok {
		v.Missing = missing.Interfaces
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
	out.Printf("wasi:keyvalue: %s\nimports:\n", cmp.Or(strings.Join(r.Versions, ", "), "none"))
	out.Table(false, importRows(r.Imports))
	out.Printf("exports:\n")
	var rows [][]string
	for _, e := range r.Exports {
		how := ""
		switch {
		case e.Invocable:
			how = "--invoke " + printable(e.Name)
		case e.Name == "_start" || strings.HasPrefix(e.Name, "wasi:cli/run@"):
			how = "the program"
		case r.HTTP && strings.HasPrefix(e.Name, "wasi:http/incoming-handler@"):
			how = "manykv wasm serve"
		case r.Watcher && strings.HasPrefix(e.Name, "wasi:keyvalue/watcher@"):
			how = "manykv wasm watch"
		}
		rows = append(rows, []string{"  " + printable(e.Name), e.Type, how})
	}
	out.Table(false, rows)
	if r.Problem == nil {
		out.Printf("can run\n")
		return
	}
	for problem := range strings.SplitSeq(r.Problem.Error(), "\n") {
		out.Printf("cannot run: %s\n", problem)
	}
	if hint := importHint(r.Problem); hint != "" {
		out.Printf("hint: %s\n", hint)
	}
}

// importRows returns a row for each imported interface, or several if its functions differ in their state.
func importRows(imports []wasi.Import) (rows [][]string) {
	type row struct{ module, state string }
	var moduleRows []row
	count := make(map[row]int)
	for _, i := range imports {
		r := row{i.Module, importState(i)}
		count[r]++
		if count[r] == 1 {
			moduleRows = append(moduleRows, r)
		}
	}
	for _, r := range moduleRows {
		rows = append(rows, []string{"  " + printable(r.module), terminal.Count(count[r], "import", "imports"), r.state})
	}
	return rows
}

func importState(i wasi.Import) string {
	switch {
	case i.Missing != "":
		return "missing"
	case i.Server == wasi.ServerTrap:
		return "traps when called"
	case strings.HasPrefix(i.Module, "wasi:sockets/"):
		return "ok, but refuses every socket"
	default:
		return "ok"
	}
}

// printable quotes a name from a guest if it contains control characters.
func printable(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}
