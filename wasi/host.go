package wasi

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/kv"
)

// pageBytes is WebAssembly's unit of memory.
const pageBytes = 64 << 10

// Config holds the options of a Host. Zero values select the defaults.
type Config struct {
	// MemoryBytes limits each instance's memory; default 256 MiB, at most MaxMemoryBytes.
	// Beyond it, a guest's allocations fail.
	MemoryBytes int64
	// Limits are checked before arguments are copied from a guest; default: those of kv.
	Limits kv.Limits
	// CacheDir is a directory to cache compiled code in; default: no cache.
	CacheDir string
	// Stats counts the calls of all guests; default: no statistics.
	Stats *Stats
	// TrapUnknownImports lets guests run that import functions the host does not provide. Calling such a function stops
	// the guest. By default, Compile refuses them.
	TrapUnknownImports bool
}

const defaultMemoryBytes = 256 << 20

// MaxMemoryBytes is the largest memory of an instance: one page less than 4 GiB, so that
// its size fits 32 bits.
const MaxMemoryBytes = 4<<30 - pageBytes

func (c Config) withDefaults() (Config, error) {
	if c.MemoryBytes == 0 {
		c.MemoryBytes = defaultMemoryBytes
	}
	if c.MemoryBytes < pageBytes || c.MemoryBytes > MaxMemoryBytes {
		return c, fmt.Errorf("%w: MemoryBytes is %d, want 0 (the default) or %d to %d", kv.ErrInvalid, c.MemoryBytes, pageBytes, int64(MaxMemoryBytes))
	}
	c.Limits = c.Limits.WithDefaults()
	return c, c.Limits.Validate()
}

// Host runs guests. It is safe for concurrent use.
type Host struct {
	cfg      Config
	cache    wazero.CompilationCache // may be nil
	runtime  wazero.Runtime
	adapters [dialects]wazero.CompiledModule
	link     wazero.CompiledModule
	preview1 api.Module  // the functions of WASI preview 1
	memories *memoryPool // a pointer, because released programs may compare hosts

	building sync.Mutex // held while a module of WASI 0.2 is added to the runtime

	closing sync.Once
	closed  error
}

// Open creates a host. Close it after use.
func Open(ctx context.Context, cfg Config) (_ *Host, err error) {
	if cfg, err = cfg.withDefaults(); err != nil {
		return nil, fmt.Errorf("wasi: %w", err)
	}
	h := &Host{cfg: cfg, memories: new(memoryPool)}
	run := wazero.NewRuntimeConfig().
		WithCoreFeatures(coreFeatures).
		WithDebugInfoEnabled(false). // offsets would be wrong after interruptible has rewritten the code
		WithMemoryLimitPages(uint32(cfg.MemoryBytes / pageBytes))
	if cfg.CacheDir != "" {
		if h.cache, err = wazero.NewCompilationCacheWithDir(cfg.CacheDir); err != nil {
			return nil, fmt.Errorf("wasi: cannot cache compiled code in %s: %w", cfg.CacheDir, err)
		}
		run = run.WithCompilationCache(h.cache)
	}
	h.runtime = wazero.NewRuntimeWithConfig(ctx, run)
	if err := h.build(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("wasi: %w", err), h.Close(ctx))
	}
	return h, nil
}

// build creates what all guests share: WASI preview 1, the host's functions, and the code
// of the adapters and the link.
func (h *Host) build(ctx context.Context) (err error) {
	if err := h.buildPreview1(ctx); err != nil {
		return err
	}
	b := h.runtime.NewHostModuleBuilder(hostModule)
	for i := range functions {
		f := &functions[i]
		b = b.NewFunctionBuilder().WithGoModuleFunction(h.serve(i), f.params(), f.results()).Export(hostName(i))
	}
	b = b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(serveFinish), nil, nil).Export(finishName)
	b = b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(serveUnknown), oneWord, nil).Export(unknownName)
	if _, err := b.Instantiate(ctx); err != nil {
		return err
	}
	for d := range dialect(dialects) {
		if h.adapters[d], err = h.runtime.CompileModule(ctx, adapter(d)); err != nil {
			return fmt.Errorf("adapter of %v: %w", d, err)
		}
	}
	h.link, err = h.runtime.CompileModule(ctx, link())
	return err
}

// Close closes the host with all its guests and their instances, none of which may be running.
func (h *Host) Close(ctx context.Context) error {
	h.closing.Do(func() {
		h.closed = errors.Join(h.runtime.Close(ctx), h.memories.close())
		if h.cache != nil {
			h.closed = errors.Join(h.closed, h.cache.Close(context.Background()))
		}
	})
	return h.closed
}
