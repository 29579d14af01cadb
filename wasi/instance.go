package wasi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
	"github.com/tetratelabs/wazero/sys"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/wasi/internal/hostfs"
	"github.com/manykv/manykv/wasi/internal/preview2"
)

// Process is the environment of an instance. The zero value gives it access to nothing.
type Process struct {
	// Open decides which buckets the guest's identifiers open; default Nothing.
	Open Policy
	// Args are the guest's arguments, beginning with its name; Env has "NAME=value".
	Args, Env []string
	// Stdin is the guest's standard input, empty by default. Stdout and Stderr receive its output, which is discarded
	// by default. Each is used by one goroutine at a time. When the guest is stopped, a call may still be in progress.
	// Its bytes are lost.
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// HTTP returns the transport for the guest's requests (wasi:http/outgoing-handler) to a host, such as
	// "example.com:8443", or nil if the guest may not send requests there. By default, it may send none. If it
	// returns nil for a host without a port, it is called again with the default port of the request's scheme.
	HTTP func(host string) http.RoundTripper
	// Dirs are the directories that the guest may use. It sees no other files.
	Dirs []Dir
	// Log receives the messages of wasi:logging, which are discarded by default. Messages are truncated to 4 KiB. When
	// the guest is stopped, a call may still be in progress.
	Log func(level slog.Level, context, message string)
	// Config has the keys and values of wasi:config and of Spin's variables. It must not change while an instance uses it.
	Config map[string]string
	// LimitReached is called the first time that an instance reaches a limit of the host, such as that of its memory,
	// because guests often hide the error. setting is the field of Config that sets the limit, or "" if it is fixed.
	LimitReached func(limit, setting string)
}

// Instance is a guest with its own memory and handles. It may be used by one goroutine at
// a time. After an error it can only be closed.
type Instance struct {
	guest    *Guest
	module   api.Module
	adapters []api.Module
	memory   api.Memory
	memories []*linearMemory // what backs the memories of module and adapters
	// interrupt stops the guest at its next check: see interrupt.go.
	interrupt api.MutableGlobal
	refused   api.Global // negative once the memory could not grow; see limits.go
	policy    Policy
	handles   handles
	clocks    clocks
	dirs      []preview2.Dir
	system    *preview2.System // state of WASI 0.2; nil: the guest does not import it
	realloc   api.Function     // the guest's cabi_realloc, for WASI 0.2
	call      call
	running   context.Context // context of the call in progress, for sleeps
	limits    limitReporter
	broken    atomic.Bool // a call has failed
	busy      atomic.Bool // the memories are in use: see acquire
	closed    atomic.Bool

	initialized bool // _initialize has run
}

// Instantiate creates an instance. It runs no code except the module's start function, if any.
func (g *Guest) Instantiate(ctx context.Context, p Process) (_ *Instance, err error) {
	in := &Instance{guest: g, policy: p.Open, limits: limitReporter{to: p.LimitReached}}
	in.call.in = in
	in.call.answer = *idleAnswers.Get().(*answer)
	if in.policy == nil {
		in.policy = Nothing
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, in.Close(ctx))
		}
	}()
	ctx = context.WithValue(ctx, instanceKey{}, in)
	in.running = ctx
	pooled := experimental.WithMemoryAllocator(ctx, experimental.MemoryAllocatorFunc(in.newMemory))
	// Creating wazero's own random source takes longer than instantiating the rest of a module.
	config := wazero.NewModuleConfig().WithName("").WithStartFunctions().WithRandSource(random{in})
	byName := map[string]api.Module{trapModule: g.traps}
	for _, d := range g.dialects {
		a, err := g.host.runtime.InstantiateModule(pooled, g.host.adapters[d], config)
		if err != nil {
			return nil, failure(ctx, err)
		}
		in.adapters = append(in.adapters, a)
		for _, module := range d.modules() {
			byName[module] = a
		}
	}
	in.dirs, err = openDirs(p.Dirs, hostfs.Config{
		Running:      func() context.Context { return in.running },
		LimitReached: func(limit string) { in.limits.reached(limit, "") },
	})
	if err != nil {
		return nil, err
	}
	resolve := experimental.WithImportResolver(pooled, func(name string) api.Module { return byName[name] })
	if in.module, err = g.host.runtime.InstantiateModule(resolve, g.code, in.wasiConfig(config, p)); err != nil {
		return nil, failure(ctx, err)
	}
	in.memory = in.module.Memory()
	in.interrupt = in.module.ExportedGlobal(interruptName).(api.MutableGlobal) // added by interruptible
	in.refused = in.module.ExportedGlobal(refusedName)
	if err := in.link(ctx, config); err != nil {
		return nil, err
	}
	if begin := in.module.ExportedFunction(beginName); begin != nil {
		if _, err := in.run(ctx, begin); err != nil {
			return nil, err
		}
	}
	return in, nil
}

// newMemory returns a memory for one of the instance's modules.
func (in *Instance) newMemory(initialBytes, _ uint64) experimental.LinearMemory {
	m := in.guest.host.memories.allocate(int(initialBytes))
	in.memories = append(in.memories, m)
	return m
}

// link puts the guest's cabi_realloc into the adapters' tables.
func (in *Instance) link(ctx context.Context, config wazero.ModuleConfig) error {
	for _, a := range in.adapters {
		ctx := experimental.WithImportResolver(ctx, func(name string) api.Module {
			if name == guestModule {
				return in.module
			}
			return a
		})
		l, err := in.guest.host.runtime.InstantiateModule(ctx, in.guest.host.link, config)
		if err != nil {
			return failure(ctx, err)
		}
		in.adapters = append(in.adapters, l)
	}
	return nil
}

// wasiConfig configures what the guest sees through WASI.
func (in *Instance) wasiConfig(config wazero.ModuleConfig, p Process) wazero.ModuleConfig {
	sleep := func(ns int64) { wait.For(in.running, time.Duration(ns)) } // wazero does not pass on the call's context
	config = in.clocks.configure(config).WithArgs(p.Args...).WithNanosleep(sleep)
	for _, e := range p.Env {
		name, value, _ := strings.Cut(e, "=")
		config = config.WithEnv(name, value)
	}
	config = config.WithStdout(output{in, p.Stdout}).WithStderr(output{in, p.Stderr})
	if len(in.dirs) > 0 {
		config = config.WithFSConfig(mounts(in.dirs))
	}
	switch {
	case in.guest.system:
		in.system = in.newSystem(p)
		return config.WithStdin(in.system.Stdin())
	case p.Stdin != nil:
		return config.WithStdin(&stdin{in: in, r: p.Stdin})
	}
	return config
}

// Close frees the instance with all its handles.
func (in *Instance) Close(ctx context.Context) error {
	in.closed.Store(true)
	var errs []error
	if in.module != nil {
		errs = append(errs, in.module.Close(ctx))
	}
	for _, a := range in.adapters {
		errs = append(errs, a.Close(ctx))
	}
	in.handles = handles{}
	if in.system != nil {
		in.system.Close()
	}
	for _, d := range in.dirs {
		errs = append(errs, d.FS.Close())
	}
	return errors.Join(append(errs, in.releaseMemories())...)
}

// releaseMemories gives the memories and buffers of a closed instance back to the host. If a call is still in progress,
// it leaves them to the garbage collector.
func (in *Instance) releaseMemories() (err error) {
	if !in.busy.CompareAndSwap(false, true) {
		return nil
	}
	defer in.release()
	for _, m := range in.memories {
		err = errors.Join(err, in.guest.host.memories.release(m))
	}
	in.memories = nil
	in.call.answer.recycle()
	return err
}

// ExitError is returned if a guest exits with a code other than 0.
type ExitError struct{ Code uint32 }

func (e *ExitError) Error() string { return fmt.Sprintf("the guest exited with code %d", e.Code) }

var (
	errBroken = errors.New("the instance has failed and can no longer be used")
	errBusy   = errors.New("the instance is being used by another goroutine")
	errClosed = errors.New("the instance is closed")
)

// acquire must precede any use of the instance's memory, and release must follow. wazero would run the functions of a
// closed module, whose memory may belong to another instance by then.
func (in *Instance) acquire() error {
	if !in.busy.CompareAndSwap(false, true) {
		return errBusy
	}
	if in.closed.Load() {
		in.release()
		return errClosed
	}
	return nil
}

func (in *Instance) release() { in.busy.Store(false) }

// run calls an exported function. The results are valid until the next call. A call that
// returns after ctx has ended fails, even if the guest finished it.
func (in *Instance) run(ctx context.Context, f api.Function, params ...uint64) ([]uint64, error) {
	if err := in.acquire(); err != nil {
		return nil, err
	}
	defer in.release()
	if in.broken.Load() {
		return nil, errBroken
	}
	if err := context.Cause(ctx); err != nil {
		return nil, ended(err)
	}
	stop := context.AfterFunc(ctx, func() { in.interrupt.Set(interrupted) })
	in.running = context.WithValue(ctx, instanceKey{}, in)
	results, err := f.Call(in.running, params...)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		in.broken.Store(true)
		return nil, in.checkMemoryLimit(failure(ctx, err))
	}
	return results, in.checkMemoryLimit(nil)
}

// failure translates an error of wazero.
func failure(ctx context.Context, err error) error {
	if trap, ok := errors.AsType[*Trap](err); ok {
		return trap // without wazero's stack trace, which does not help users
	}
	if unknown, ok := errors.AsType[*unknownCall](err); ok {
		return unknown
	}
	if cause := context.Cause(ctx); cause != nil {
		return ended(cause)
	}
	if exit, ok := errors.AsType[*sys.ExitError](err); ok {
		return &ExitError{exit.ExitCode()}
	}
	return fmt.Errorf("the guest failed: %w", err)
}

func ended(cause error) error { return fmt.Errorf("the guest was stopped: %w", cause) }
