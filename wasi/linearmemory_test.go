package wasi

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// mappedPages is the size to which a memory of one page can grow in its mapping.
const mappedPages = 1 + growthFactor

// filling writes a guest with one page of memory. The name makes guests differ. Its functions:
//
//	grow(pages)  grows the memory
//	fill(byte)   sets all bytes
//	other(byte)  returns the number of bytes that have another value
//	trap, exit   end the guest
//	open         calls the host
//	loop         calls the host, and never returns
func filling(name string) []byte {
	var m moduleWriter
	m.importFunc(draft2.module("store"), "open", m.typeOf(words(3), nil))
	m.importFunc(preview1, "proc_exit", m.typeOf(oneWord, nil))
	export := func(name string, params, results []api.ValueType, code ...[]byte) {
		m.export(name, coreFunc, m.define(m.typeOf(params, results), slices.Concat(code...)))
	}
	size := []byte{0x3f, 0, opI32Const, 16, 0x74} // memory.size << 16
	open := []byte{opI32Const, 0, opI32Const, 0, opI32Const, 16, opCall, 0}
	export("grow", oneWord, nil, body([]byte{opLocalGet, 0, opMemoryGrow, 0, opDrop}))
	export("fill", oneWord, nil, body(slices.Concat([]byte{opI32Const, 0, opLocalGet, 0}, size, []byte{opBulk, 11, 0})))
	export("other", oneWord, oneWord, []byte{1, 2, i32, opLoop, formEmpty}, // locals: the address and the count
		[]byte{opLocalGet, 1, 0x2d, 0, 0, opLocalGet, 0, 0x47, opLocalGet, 2, 0x6a, opLocalSet, 2}, // count += mem[address] != byte
		[]byte{opLocalGet, 1, opI32Const, 1, 0x6a, opLocalTee, 1}, size, []byte{0x47, 0x0d, 0},     // while ++address != size
		[]byte{opEnd, opLocalGet, 2, opEnd})
	export("trap", nil, nil, body([]byte{opUnreachable}))
	export("exit", nil, nil, body([]byte{opI32Const, 1, opCall, 1}))
	export("open", nil, nil, body(open))
	export("loop", nil, nil, body(slices.Concat(open, []byte{opLoop, formEmpty, 0x0c, 0, opEnd})))
	export(name, nil, nil, body(nil))
	export(reallocName, reallocParams, oneWord, body([]byte{opI32Const, 32}))
	m.memory = true
	m.export(memoryName, coreMemory, 0)
	return m.bytes()
}

func instantiate(t *testing.T, g *Guest, p Process) *Instance {
	t.Helper()
	in, err := g.Instantiate(t.Context(), p)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, in.Close(context.Background())) })
	return in
}

// callFilling calls a function of filling, and returns its result or 0.
func callFilling(t *testing.T, in *Instance, name string, arg uint64) uint64 {
	t.Helper()
	results, err := in.run(t.Context(), in.module.ExportedFunction(name), arg)
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
	return append(results, 0)[0]
}

// expectOnly makes the guest check that all its bytes have a value.
func expectOnly(t *testing.T, in *Instance, value uint64) {
	t.Helper()
	if n := callFilling(t, in, "other", value); n != 0 {
		t.Errorf("%d of %d bytes are not %#x", n, in.memory.Size(), value)
	}
}

func mappingsOf(in *Instance) (all []*mapping) {
	for _, m := range in.memories {
		all = append(all, m.mapping)
	}
	return all
}

func needMappings(t *testing.T) {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reuses memories")
	}
}

// However an instance has grown and ended, the next one finds only zeroes, whether it is of the same guest or not.
func TestNoInstanceSeesAnothersBytes(t *testing.T) {
	h := openHost(t, Config{})
	first, second := compile(t, h, filling("first")), compile(t, h, filling("second"))
	for _, end := range []string{"open", "trap", "exit", "loop"} {
		t.Run(end, func(t *testing.T) {
			for _, pages := range []uint64{1, 3, mappedPages, mappedPages + 1} {
				for _, next := range []*Guest{first, second} {
					ctx, timeOut := context.WithCancelCause(t.Context())
					t.Cleanup(func() { timeOut(nil) })
					in := instantiate(t, first, Process{Open: func(context.Context, string) (Grant, error) {
						if end == "loop" {
							timeOut(context.DeadlineExceeded)
						}
						return Grant{}, errors.New("its text goes through the adapter")
					}})
					for range pages - 1 {
						callFilling(t, in, "fill", 0xa5)
						callFilling(t, in, "grow", 1)
					}
					callFilling(t, in, "fill", 0xa5)
					in.memory.WriteUint64Le(0, 0) // a block that begins with zeroes
					if _, err := in.Invoke(ctx, end, ReturnsKnown); (err == nil) != (end == "open") {
						t.Fatalf("%s returned %v", end, err)
					}
					used := mappingsOf(in)
					testkit.Must(t, in.Close(t.Context()))
					expectClean(t, next, used)
				}
			}
		})
	}
}

// expectClean checks that a new instance gets the used mappings, and has only zeroes at every size.
func expectClean(t *testing.T, g *Guest, used []*mapping) {
	t.Helper()
	in := instantiate(t, g, Process{})
	for _, m := range mappingsOf(in) {
		if runtime.GOOS == "linux" && (m == nil || !slices.Contains(used, m)) {
			t.Error("a memory was not reused")
		}
	}
	for _, pages := range []uint64{0, mappedPages - 1, 1} {
		callFilling(t, in, "grow", pages)
		expectOnly(t, in, 0)
	}
	for _, m := range in.memories { // includes the adapter's, and what lies beyond its size
		if m.mapping != nil && bytes.Count(m.mapping.data, []byte{0}) != len(m.mapping.data) {
			t.Error("a mapping has bytes of an earlier instance")
		}
	}
	testkit.Must(t, in.Close(t.Context()))
}

// Instances that exist at the same time share nothing, and keep their bytes when they outgrow their mappings.
func TestConcurrentInstancesShareNoMemory(t *testing.T) {
	g := compile(t, openHost(t, Config{}), filling("guest"))
	var all sync.WaitGroup
	for value := uint64(1); value <= 4; value++ {
		all.Go(func() {
			for pages := range uint64(mappedPages + 2) {
				in, err := g.Instantiate(t.Context(), Process{})
				if err != nil {
					t.Error(err)
					return
				}
				expectOnly(t, in, 0)
				callFilling(t, in, "fill", value)
				runtime.Gosched()
				callFilling(t, in, "grow", pages)
				if n := callFilling(t, in, "other", value); n != pages*pageBytes {
					t.Errorf("after growing by %d pages, %d bytes are not the instance's own", pages, n)
				}
				callFilling(t, in, "fill", value)
				expectOnly(t, in, value)
				if err := errors.Join(in.Close(t.Context()), in.Close(t.Context())); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// A closed instance cannot reach the memory that it had, and closing it again does not take that from its next user.
func TestClosedInstanceHasNoMemory(t *testing.T) {
	g := compile(t, openHost(t, Config{}), filling("guest"))
	closed := instantiate(t, g, Process{})
	fill := closed.module.ExportedFunction("fill")
	testkit.Must(t, closed.Close(t.Context()))
	next := instantiate(t, g, Process{})
	callFilling(t, next, "fill", 1)

	_, filled := closed.run(t.Context(), fill, 2)
	_, invoked := closed.Invoke(t.Context(), "open", ReturnsKnown)
	_, _, read := closed.result(0, resultString)
	_, written := closed.copyIn(t.Context(), []byte("key"))
	for i, err := range []error{filled, invoked, read, written} {
		if !errors.Is(err, errClosed) {
			t.Errorf("use %d: got %v, want %v", i, err, errClosed)
		}
	}
	testkit.Must(t, closed.Close(t.Context()))
	expectOnly(t, next, 1)
	if n := len(g.host.memories.idle); n != 0 {
		t.Errorf("%d mappings are idle, but the next instance uses all", n)
	}
}

// If an instance or its host is closed during a call, no other instance gets the memory that the call still writes to.
func TestCloseDuringACall(t *testing.T) {
	for _, what := range []string{"instance", "host"} {
		h := openHost(t, Config{})
		g := compile(t, h, filling("guest"))
		var in *Instance
		in = instantiate(t, g, Process{Open: func(ctx context.Context, _ string) (Grant, error) {
			if what == "host" {
				testkit.Must(t, h.Close(ctx))
			} else {
				testkit.Must(t, in.Close(ctx))
			}
			return Grant{}, kv.ErrAccessDenied // written to the guest's memory
		}})
		if _, err := in.Invoke(t.Context(), "open", ReturnsKnown); err == nil {
			t.Errorf("the call succeeded after the %s was closed", what)
		}
		if len(h.memories.idle) != 0 {
			t.Errorf("closing the %s released memory that was in use", what)
		}
	}
}

// An instance that fails before it is complete gives back its memory, without the data that was already copied.
func TestFailedInstantiationLeavesNoBytes(t *testing.T) {
	needMappings(t)
	h := openHost(t, Config{})
	inside := appendSized([]byte{0, opI32Const, 10, opEnd}, "secret")
	outside := appendSized(append(appendS32([]byte{0, opI32Const}, pageBytes), opEnd), "x")
	failing := compile(t, h, append(filling("failing"), section(coreDataSection, vector(inside, outside))...))
	if _, err := failing.Instantiate(t.Context(), Process{}); err == nil {
		t.Fatal("a data segment outside the memory was accepted")
	}
	expectClean(t, compile(t, h, filling("next")), slices.Clone(h.memories.idle))
}

// The pool keeps the most recently used mappings up to its limit, and none once it is closed.
func TestIdleMemoryIsBounded(t *testing.T) {
	needMappings(t)
	var p memoryPool
	var all []*linearMemory
	for _, size := range []int{maxIdleBytes / 2, maxIdleBytes / 4, maxIdleBytes / 2, maxIdleBytes + pageBytes, pageBytes} {
		m := p.allocate(size)
		m.Reallocate(uint64(size))
		all = append(all, m)
	}
	for _, m := range all[:4] {
		testkit.Must(t, p.release(m))
	}
	if want := []*mapping{all[1].mapping, all[2].mapping}; !slices.Equal(p.idle, want) || p.idleBytes != maxIdleBytes*3/4 {
		t.Errorf("%d mappings of %d bytes are idle, want the second and third", len(p.idle), p.idleBytes)
	}
	testkit.Must(t, p.close())
	testkit.Must(t, p.release(all[4]))
	if len(p.idle) != 0 || p.idleBytes != 0 {
		t.Errorf("%d mappings of %d bytes are idle after close", len(p.idle), p.idleBytes)
	}
	for i, m := range all {
		if unmapMemory(m.mapping.data) == nil { // package unix refuses a slice that it has already unmapped
			t.Errorf("mapping %d was not unmapped", i)
		}
	}
}
