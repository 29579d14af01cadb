package wasi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"
	"github.com/tetratelabs/wazero/sys"

	"github.com/manykv/manykv/wasi/internal/preview2"
)

// Guests get WASI from two sources: preview 1 from wazero, and 0.2 from package preview2. A program may import both,
// as Rust's standard library does.

// Errors of preview 1.
const (
	errnoBadDescriptor = 8
	errnoNotSupported  = 58
)

// buildPreview1 provides preview 1, and the functions that the adapter of components adds: one for clocks, and two for
// sockets. Guests never have sockets.
func (h *Host) buildPreview1(ctx context.Context) error {
	b := h.runtime.NewHostModuleBuilder(preview1)
	wasi_snapshot_preview1.NewFunctionExporter().ExportFunctions(b)
	for name, errno := range map[string]uint64{"adapter_open_badfd": errnoNotSupported, "adapter_close_badfd": errnoBadDescriptor} {
		refuse := func(_ context.Context, stack []uint64) { stack[0] = errno }
		b = b.NewFunctionBuilder().WithGoFunction(api.GoFunc(refuse), oneWord, oneWord).Export(name)
	}
	b = b.NewFunctionBuilder().WithGoFunction(api.GoFunc(servePause), oneWord, nil).Export(pauseName)
	var err error
	h.preview1, err = b.Instantiate(ctx)
	return err
}

// linkSystem builds the modules of WASI 0.2 that the guest imports.
func (g *Guest) linkSystem(ctx context.Context) error {
	for _, f := range g.code.ImportedFunctions() {
		module, _, _ := f.Import()
		iface := preview2.Interface(module)
		if iface == "" {
			continue
		}
		if len(g.code.ExportedMemories()) == 0 {
			return fmt.Errorf(`the guest exports no memory: %s needs one, as "memory"`, module)
		}
		if err := g.host.buildSystem(ctx, module, iface); err != nil {
			return err
		}
		g.system = true
	}
	return nil
}

// buildSystem builds the module for an interface when the first guest imports it under this name.
func (h *Host) buildSystem(ctx context.Context, module, iface string) error {
	h.building.Lock()
	defer h.building.Unlock()
	if h.runtime.Module(module) != nil {
		return nil
	}
	b := h.runtime.NewHostModuleBuilder(module)
	for _, f := range preview2.Functions(iface) {
		b = b.NewFunctionBuilder().WithGoModuleFunction(serveSystem(f), f.Params, f.Results).Export(f.Name)
	}
	_, err := b.Instantiate(ctx)
	return err
}

// newSystem returns the instance's state for WASI 0.2.
func (in *Instance) newSystem(p Process) *preview2.System {
	return preview2.New(preview2.Config{
		Running: func() context.Context { return in.running },
		Args:    p.Args, Env: p.Env,
		Stdin: p.Stdin, Stdout: output{in, p.Stdout}, Stderr: output{in, p.Stderr}, HTTP: p.HTTP, Dirs: in.dirs,
		Log: in.log(p.Log), Settings: p.Config,
		LimitReached: func(limit string) { in.limits.reached(limit, "") },
	})
}

// The levels of wasi:logging that package slog lacks.
const (
	LevelTrace    = preview2.LevelTrace
	LevelCritical = preview2.LevelCritical
)

// log wraps Process.Log, so that a log that blocks cannot keep the guest from being stopped.
func (in *Instance) log(to func(slog.Level, string, string)) func(slog.Level, string, string) error {
	if to == nil {
		return nil
	}
	return func(level slog.Level, about, message string) error {
		_, err := in.await(func() (int, error) {
			to(level, about, message)
			return 0, nil
		})
		return err
	}
}

// serveSystem returns the host's side of a function of WASI 0.2.
func serveSystem(f *preview2.Function) api.GoModuleFunc {
	return func(ctx context.Context, _ api.Module, stack []uint64) {
		in := instanceOf(ctx)
		trap := func(err error) { panic(&Trap{f.Interface + " " + f.Name, err}) }
		if in.call.phase != outside {
			trap(errReentered)
		}
		allocate := func(size, align uint32) (uint32, error) { return in.allocate(ctx, size, align) }
		err := f.Call(in.system, in.memory, allocate, stack)
		exit, exits := errors.AsType[*sys.ExitError](err)
		switch {
		case err == nil:
		case exits:
			panic(exit) // like wazero's proc_exit
		case ctx.Err() != nil:
			panic(err) // failure will report why the context ended
		default:
			trap(err)
		}
	}
}

// allocate returns new memory of the guest. Only the answers of wasi:keyvalue have enough strings to make allocation
// from WebAssembly worthwhile: see adapter.go.
func (in *Instance) allocate(ctx context.Context, size, align uint32) (uint32, error) {
	if in.realloc == nil {
		if err := in.guest.checkRealloc(); err != nil {
			return 0, err
		}
		in.realloc = in.module.ExportedFunction(reallocName)
	}
	in.call.phase = allocating
	defer func() { in.call.phase = outside }()
	results, err := in.realloc.Call(ctx, 0, 0, uint64(align), uint64(size))
	if err != nil {
		return 0, err
	}
	return uint32(results[0]), nil
}

// IsProgram reports whether Guest.Run can be used: the guest exports _start, or wasi:cli/run.
func (g *Guest) IsProgram() bool { return g.entry.program != "" }
