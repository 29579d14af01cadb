package lua

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"
)

// module is Redis's Lua with the functions in the folder wasm: make lua.
//
//go:embed lua.wasm
var module []byte

const (
	// These are functions of the module.
	startName     = "start"
	compileName   = "compile"
	runName       = "run"
	protectedName = "protected"
	// interruptName is a variable that stops it unless it is 0: see wasi/interrupt.go.
	stackName, interruptName = "__stack_pointer", "manykv:interrupt"
	interrupted              = 1 << 31
)

// engine is what all instances share.
type engine struct {
	runtime wazero.Runtime
	code    wazero.CompiledModule
	stack   uint64 // the stack's size: it has the first bytes of the memory, and is used from its end
	image   []byte // the memory after the stack when an instance is ready to run a script
}

// zeros has the size of the parts in which a stack is cleared: as no function needs so much of it, a part with only
// zeros is the first unused one.
var zeros = make([]byte, 16<<10)

// newEngine compiles the module, which takes 0.2 s of processor time.
var newEngine = sync.OnceValues(func() (*engine, error) {
	ctx := context.Background()
	e := &engine{runtime: wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfig().WithDebugInfoEnabled(false))}
	host := e.runtime.NewHostModuleBuilder("host")
	for _, f := range hostFunctions {
		call := func(ctx context.Context, _ api.Module, stack []uint64) {
			for i := range f.params {
				stack[i] = uint64(uint32(stack[i])) // the rest is undefined
			}
			f.call(ctx.Value(instanceKey{}).(*instance), ctx, stack)
		}
		host.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(call), words(f.params), words(f.results)).Export(f.name)
	}
	_, err := host.Instantiate(ctx)
	if err != nil {
		return nil, err
	}
	if e.code, err = e.runtime.CompileModule(ctx, module); err != nil {
		return nil, err
	}
	first, err := e.instantiate()
	if err != nil {
		return nil, err
	}
	defer first.close()
	e.stack = first.stack.Get()
	if _, err := first.module.ExportedFunction(startName).Call(context.WithValue(ctx, instanceKey{}, first)); err != nil {
		return nil, err
	}
	e.image = bytes.Clone(first.bytes()[e.stack:])
	return e, nil
})

func words(n int) []api.ValueType { return bytes.Repeat([]byte{api.ValueTypeI32}, n) }

type instanceKey struct{}

// instance is an interpreter. It runs one script at a time, each from the same initial state.
type instance struct {
	engine           *engine
	module           api.Module
	functions        map[string]api.Function
	stack, interrupt api.MutableGlobal
	memory           *memory
	protected        []api.Function // functions for nested calls that may throw
	depth            int            // nesting depth of these calls

	Run
	taken []byte // what the module copies next
	reply []byte
	ended error // why the script was ended
	began time.Time
}

func (e *engine) instantiate() (*instance, error) {
	all, err := reserveAddresses(maxMemory)
	if err != nil {
		return nil, err
	}
	in := &instance{engine: e, memory: &memory{all: all}}
	ctx := experimental.WithMemoryAllocator(context.Background(), in.memory)
	if in.module, err = e.runtime.InstantiateModule(ctx, e.code, wazero.NewModuleConfig().WithName("").WithStartFunctions()); err != nil {
		return nil, err
	}
	in.functions = map[string]api.Function{compileName: in.module.ExportedFunction(compileName), runName: in.module.ExportedFunction(runName)}
	in.stack = in.module.ExportedGlobal(stackName).(api.MutableGlobal)
	in.interrupt = in.module.ExportedGlobal(interruptName).(api.MutableGlobal)
	return in, nil
}

func (in *instance) close() { _ = in.module.Close(context.Background()) }

func (in *instance) bytes() []byte {
	all, _ := in.module.Memory().Read(0, in.module.Memory().Size())
	return all
}

// reset restores the initial state.
func (in *instance) reset() {
	m, stack := in.module.Memory(), int(in.engine.stack)
	if size := uint32(stack + len(in.engine.image)); m.Size() < size {
		m.Grow((size - m.Size()) / pageBytes)
	}
	all := in.bytes()
	clear(all[stack+copy(all[stack:], in.engine.image):])
	for ; stack > 0 && !bytes.Equal(all[stack-len(zeros):stack], zeros); stack -= len(zeros) {
		clear(all[stack-len(zeros) : stack])
	}
	in.stack.Set(in.engine.stack)
	in.ended, in.depth = nil, 0
}

// errThrown ends a call in which Lua has raised an error.
var errThrown = errors.New("a Lua error")

// hostFunctions are the functions that the module imports: see wasm/host.h.
var hostFunctions = []struct {
	name            string
	params, results int
	call            func(in *instance, ctx context.Context, stack []uint64)
}{
	{"try", 3, 0, (*instance).try},
	{"throw", 0, 0, func(*instance, context.Context, []uint64) { panic(errThrown) }},
	{"full", 0, 0, func(in *instance, _ context.Context, _ []uint64) { in.end(in.full()) }},
	{"call", 3, 1, func(in *instance, _ context.Context, stack []uint64) {
		reply, err := in.Call(in.pieces(stack), int(stack[2]))
		if err != nil {
			in.end(err)
		}
		in.taken, stack[0] = reply, uint64(len(reply))
	}},
	{"take", 1, 0, func(in *instance, _ context.Context, stack []uint64) { in.take(uint32(stack[0])) }},
	{"allowed", 2, 1, func(in *instance, _ context.Context, stack []uint64) {
		allowed, exists := true, true
		if in.Allowed != nil {
			allowed, exists = in.Allowed(in.pieces(stack))
		}
		switch {
		case !exists:
			stack[0] = api.EncodeI32(-1)
		case allowed:
			stack[0] = 1
		default:
			stack[0] = 0
		}
	}},
	{"log", 3, 0, func(in *instance, _ context.Context, stack []uint64) {
		if in.Log != nil {
			in.Log(int(stack[0]), string(in.read(stack[1], stack[2])))
		}
	}},
	{"clock", 0, 1, func(in *instance, _ context.Context, stack []uint64) {
		stack[0] = uint64(uint32(time.Since(in.began).Microseconds()))
	}},
	{"reply", 2, 0, func(in *instance, _ context.Context, stack []uint64) {
		part := in.read(stack[0], stack[1])
		in.reply = slices.Grow(in.reply, len(part))
		for some := range slices.Chunk(part, atOnce) {
			in.reply = append(in.reply, some...)
		}
	}},
}

// end ends the script, whatever calls it is in.
func (in *instance) end(err error) {
	in.ended = err
	panic(err)
}

// full returns why the module gets no more memory.
func (in *instance) full() error {
	if in.memory.refused {
		return ErrReserved
	}
	return &LimitError{Limit: "memory", Allowed: fmt.Sprintf("%d bytes", in.Run.memory())}
}

// try calls a function that may throw.
func (in *instance) try(ctx context.Context, stack []uint64) {
	if in.depth == len(in.protected) {
		in.protected = append(in.protected, in.module.ExportedFunction(protectedName))
	}
	f := in.protected[in.depth]
	in.depth++
	err := f.CallWithStack(ctx, stack)
	in.depth--
	if err != nil && !errors.Is(err, errThrown) {
		panic(err)
	}
}

// read returns a part of the memory, which is valid until the module continues.
func (in *instance) read(at, size uint64) []byte {
	b, ok := in.module.Memory().Read(uint32(at), uint32(size))
	if !ok {
		in.end(fmt.Errorf("lua: %d bytes at %#x are outside the memory", size, at))
	}
	return b
}

// pieces copies the arguments of a command.
func (in *instance) pieces(stack []uint64) [][]byte {
	list := in.read(stack[0], stack[1]*8)
	all := make([][]byte, stack[1])
	for i := range all {
		all[i] = bytes.Clone(in.read(uint64(binary.LittleEndian.Uint32(list[8*i:])), uint64(binary.LittleEndian.Uint32(list[8*i+4:]))))
	}
	return all
}

// atOnce is how many bytes are copied at a time: Go stops for its garbage collector only in between.
const atOnce = 1 << 20

// take copies what the module has been told the size of.
func (in *instance) take(at uint32) {
	to := in.read(uint64(at), uint64(len(in.taken)))
	for len(in.taken) > 0 {
		n := copy(to, in.taken[:min(len(in.taken), atOnce)])
		to, in.taken = to[n:], in.taken[n:]
	}
}
