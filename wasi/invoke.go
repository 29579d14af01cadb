package wasi

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// Names of functions that a guest may export.
const (
	startName      = "_start"
	initializeName = "_initialize"
	postReturn     = "cabi_post_"
)

// maxResult limits the string that an exported function returns.
const maxResult = 16 << 20

// Start runs a program (_start, or wasi:cli/run) to its end. It returns an *ExitError if the exit code is not 0.
func (in *Instance) Start(ctx context.Context) error {
	name := in.guest.entry.program
	if name == "" {
		return fmt.Errorf("%w: the guest is not a program: it exports no %s; functions that can be invoked: %v", kv.ErrInvalid, startName, in.guest.invocable())
	}
	var failed bool // the result of wasi:cli/run
	var err error
	if name != startName { // _start initializes the guest itself
		err = in.initialize(ctx)
	}
	if err == nil {
		err = in.callExport(ctx, name, func(results []uint64) error {
			failed = len(results) > 0 && results[0] != 0
			return nil
		})
	}
	if failed {
		return &ExitError{1}
	}
	if exit, ok := errors.AsType[*ExitError](err); ok && exit.Code == 0 {
		return nil
	}
	return err
}

// Failed is the error that a guest's function returned.
type Failed struct{ Text string }

func (f *Failed) Error() string { return f.Text }

// Returns is the result type of a core module's function. Unlike components, core modules
// do not specify it.
type Returns uint8

// The result types of exported functions.
const (
	ReturnsKnown  Returns = iota // as specified by the component; for a core module, nothing
	ReturnsString                // a string
	ReturnsResult                // a result<string, string>
)

// initialize calls _initialize once, before any other function except _start.
func (in *Instance) initialize(ctx context.Context) error {
	if !in.initialized && in.module.ExportedFunction(initializeName) != nil {
		if err := in.callExport(ctx, initializeName, nil); err != nil {
			return err
		}
	}
	in.initialized = true
	return nil
}

// Invoke calls an exported function without parameters and returns its result: "", a string,
// or the ok of a result<string, string>, whose err is returned as a *Failed.
func (in *Instance) Invoke(ctx context.Context, name string, returns Returns) (string, error) {
	kind, err := in.guest.returns(name, returns)
	if err != nil {
		return "", err
	}
	if err := in.initialize(ctx); err != nil {
		return "", err
	}
	if kind == resultNone {
		return "", in.callExport(ctx, name, nil)
	}
	var text string
	var failed bool
	err = in.callExport(ctx, name, func(results []uint64) (err error) {
		text, failed, err = in.result(uint32(results[0]), kind)
		return err
	})
	switch {
	case err != nil:
		return "", err
	case failed:
		return "", &Failed{text}
	}
	return text, nil
}

// result lifts the result at an address: a string or a result<string, string>, whose case is err if failed is set.
func (in *Instance) result(at uint32, kind resultKind) (_ string, failed bool, _ error) {
	if err := in.acquire(); err != nil {
		return "", false, err
	}
	defer in.release()
	broken := func(format string, a ...any) error {
		return &Trap{"the result of an export", fmt.Errorf(format, a...)}
	}
	size, text := uint32(stringBytes), uint32(0)
	if kind == resultStringOrString {
		size, text = 12, 4
	}
	area, ok := in.memory.Read(at, size)
	if !ok || at%4 != 0 {
		return "", false, broken("it is at %#x, want a multiple of 4 inside the memory", at)
	}
	ptr, n := binary.LittleEndian.Uint32(area[text:]), binary.LittleEndian.Uint32(area[text+4:])
	if n > maxResult {
		return "", false, broken("a string of %d bytes, at most %d are allowed", n, maxResult)
	}
	b, ok := in.memory.Read(ptr, n)
	if !ok || !utf8.Valid(b) {
		return "", false, broken("a string of %d bytes at %#x is outside the memory, or not valid UTF-8", n, ptr)
	}
	switch {
	case kind == resultString || area[0] == 0:
		return string(b), false, nil
	case area[0] == 1:
		return string(b), true, nil
	}
	return "", false, broken("a result of case %d", area[0])
}

// returns returns the kind of a function's result, or an error if it cannot be invoked.
func (g *Guest) returns(name string, returns Returns) (resultKind, error) {
	core := g.code.ExportedFunctions()[name]
	t, typed := g.types[name]
	switch {
	case core == nil || g.types != nil && !typed:
		return 0, fmt.Errorf("%w: the guest exports no function %q; it exports %v", kv.ErrInvalid, name, g.invocable())
	case typed && !t.invocable():
		return 0, fmt.Errorf("%w: %s is %s; functions without parameters that return nothing, a string or result<string, string> can be invoked", kv.ErrInvalid, name, t.text)
	}
	shape := coreType(core.ParamTypes(), core.ResultTypes())
	switch {
	case typed && shape != map[bool]string{true: "()", false: "() -> i32"}[t.result == resultNone]:
		return 0, fmt.Errorf("%w: %s is %s, but %s in the core module", kv.ErrInvalid, name, t.text, shape)
	case typed:
		return t.result, nil
	case shape == "()" && returns == ReturnsKnown:
		return resultNone, nil
	case shape == "() -> i32" && returns == ReturnsString:
		return resultString, nil
	case shape == "() -> i32" && returns == ReturnsResult:
		return resultStringOrString, nil
	case shape == "() -> i32":
		return 0, fmt.Errorf("%w: a core module does not declare what %s returns: specify whether it is a string or a result", kv.ErrInvalid, name)
	}
	return 0, fmt.Errorf("%w: %s is %s in the module, which does not match the specified result", kv.ErrInvalid, name, shape)
}

// Invoke creates an instance, invokes one of its functions, and closes it.
func (g *Guest) Invoke(ctx context.Context, p Process, name string, returns Returns) (_ string, err error) {
	in, err := g.Instantiate(ctx, p)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, in.Close(ctx)) }()
	return in.Invoke(ctx, name, returns)
}

// Run creates an instance, runs its program to the end, and closes it.
func (g *Guest) Run(ctx context.Context, p Process) (err error) {
	in, err := g.Instantiate(ctx, p)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, in.Close(ctx)) }()
	return in.Start(ctx)
}
