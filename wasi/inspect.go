package wasi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
)

// Report describes a guest without running it.
type Report struct {
	Component bool     // otherwise it is a core module
	Versions  []string // versions of wasi:keyvalue that it imports
	Imports   []Import
	Exports   []Export
	Program   bool  // it can be run: it exports _start or wasi:cli/run
	HTTP      bool  // it answers requests: it exports wasi:http/incoming-handler
	Watcher   bool  // it receives changes: it exports wasi:keyvalue/watcher
	Problem   error // why it cannot run; nil if it can
}

// Export is a function that a guest exports, or an interface of a component.
type Export struct {
	Name string
	// Type is in WIT syntax for a component, "interface" for its interfaces, otherwise the core type.
	Type      string
	Invocable bool // Instance.Invoke can call it, for core modules with the right Returns
}

// Inspect returns a report on a binary. It returns an error if the binary cannot be compiled: it is not valid
// WebAssembly, is a composed component, or uses a feature of WebAssembly or an ABI that the host lacks, such as UTF-16.
func (h *Host) Inspect(ctx context.Context, binary []byte) (*Report, error) {
	g, err := h.load(ctx, binary)
	if err != nil {
		return nil, err
	}
	r := &Report{Component: g.types != nil, Imports: g.imports, Exports: g.exports(), Problem: g.check()}
	for _, d := range g.dialects {
		if d != spinStore {
			r.Versions = append(r.Versions, d.String())
		}
	}
	r.Program = g.IsProgram()
	r.HTTP = g.AnswersHTTP()
	r.Watcher = g.Watches()
	if !g.runnable() {
		r.Problem = errors.Join(r.Problem, ErrNothingToRun)
	}
	return r, g.Close(ctx)
}

// runnable reports whether the guest has an export that the host can call.
func (g *Guest) runnable() bool {
	return g.IsProgram() || g.AnswersHTTP() || g.Watches() || len(g.invocable()) > 0
}

// ErrNothingToRun is the problem of a guest without an export that the host can call.
var ErrNothingToRun = errors.New("it exports no program, no wasi:http/incoming-handler of WASI 0.2, no wasi:keyvalue/watcher, and no function without parameters that returns nothing, a string or result<string, string>")

// exports lists the guest's exported functions, sorted by name.
func (g *Guest) exports() []Export {
	var all []Export
	if g.types != nil {
		for name, t := range g.types {
			all = append(all, Export{name, t.text, t.invocable()})
		}
		for _, name := range g.instances {
			all = append(all, Export{Name: name, Type: "interface"})
		}
	} else {
		for name, f := range g.code.ExportedFunctions() {
			if name != beginName { // added by interruptible
				all = append(all, Export{name, coreType(f.ParamTypes(), f.ResultTypes()), coreInvocable(name, f)})
			}
		}
	}
	slices.SortFunc(all, func(a, b Export) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

func (s signature) invocable() bool { return s.params == 0 && s.result != resultOther }

// coreInvocable reports whether a core module's function may be invocable.
func coreInvocable(name string, f api.FunctionDefinition) bool {
	if reserved(name) || asyncName.MatchString(name) || len(f.ParamTypes()) > 0 {
		return false
	}
	results := f.ResultTypes()
	return len(results) == 0 || len(results) == 1 && results[0] == i32
}

// invocable returns the names of the functions that can be invoked, sorted.
func (g *Guest) invocable() []string {
	var names []string
	for _, e := range g.exports() {
		if e.Invocable {
			names = append(names, e.Name)
		}
	}
	return names
}

// load compiles a binary, even if it cannot run.
func (h *Host) load(ctx context.Context, binary []byte) (*Guest, error) {
	c, err := unwrap(binary)
	if err == nil {
		err = c.checkABI(binary)
	}
	if err != nil {
		return nil, fmt.Errorf("wasi: %w", err)
	}
	core, err := c.resolveNames()
	if err != nil {
		return nil, fmt.Errorf("wasi: %w", refusal(c.core, err))
	}
	core, foreign, err := interruptible(lazyTable(core))
	if err != nil {
		return nil, fmt.Errorf("wasi: %w", refusal(c.core, err))
	}
	g := &Guest{host: h, types: c.exports, instances: c.instances, newer: draft2, inGo: coreModule{data: c.core}.writtenIn("Go")}
	if c.spin {
		g.newer = spin
	}
	if h.cfg.TrapUnknownImports {
		if core, err = rewriteImports(core, g.divertImports); err != nil {
			return nil, fmt.Errorf("wasi: %w", err)
		}
	}
	if g.code, err = compileModule(ctx, h.runtime, core); err != nil {
		if ctx.Err() != nil { // this says nothing about the module
			return nil, fmt.Errorf("wasi: compiling: %w", context.Cause(ctx))
		}
		return nil, fmt.Errorf("wasi: %w", refusal(c.core, err))
	}
	g.resolve(foreign)
	g.entry = g.findEntryPoints()
	return g, nil
}

// largeModuleBytes is the size from which the copies that rewriting leaves behind would set a process's peak of memory.
// A garbage collection before compiling lets wazero reuse them, and is short compared to compiling such a module.
const largeModuleBytes = 8 << 20

// compileModule turns panics into errors: wazero uses some indices before it has checked
// them.
func compileModule(ctx context.Context, rt wazero.Runtime, module []byte) (code wazero.CompiledModule, err error) {
	defer func() {
		if p := recover(); p != nil {
			code, err = nil, fmt.Errorf("%v", p)
		}
	}()
	if len(module) >= largeModuleBytes {
		runtime.GC()
	}
	return rt.CompileModule(experimental.WithCompilationWorkers(ctx, runtime.GOMAXPROCS(0)), module)
}
