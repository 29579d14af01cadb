package wasi

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// looping is a guest whose functions "loop", "fill" and "divide" never return. "recurse" makes
// 2^60 calls, "knock" calls the host a hundred times without a loop, and its cabi_realloc
// calls the host.
func looping() []byte {
	var m moduleWriter
	m.importFunc(draft2.module("store"), "[method]bucket.get", m.typeOf([]api.ValueType{i32, i32, i32, i32}, nil))
	m.importFunc(draft2.module("store"), "open", m.typeOf([]api.ValueType{i32, i32, i32}, nil))
	m.export("loop", coreFunc, m.define(m.typeOf(nil, nil), body([]byte{opLoop, formEmpty, 0x0c, 0, opEnd})))
	const half = 3                                // the index of the next function
	m.define(m.typeOf(oneWord, nil), body([]byte{ // if n != 0 { half(n-1); half(n-1) }
		opLocalGet, 0, opIf, formEmpty,
		opLocalGet, 0, opI32Const, 1, opI32Sub, opCall, half,
		opLocalGet, 0, opI32Const, 1, opI32Sub, opCall, half,
		opEnd}))
	m.export("recurse", coreFunc, m.define(m.typeOf(nil, nil), body([]byte{opI32Const, 60, opCall, half})))
	reentrant := []byte{opI32Const, 0, opI32Const, 0, opI32Const, 16, opCall, 1, opI32Const, 32}
	m.export(reallocName, coreFunc, m.define(m.typeOf(reallocParams, oneWord), body(reentrant)))
	m.export("reenter", coreFunc, m.define(m.typeOf(nil, nil), body([]byte{
		opI32Const, 0, opI32Const, 0, opI32Const, 16, opCall, 1,
		opI32Const, 1, opI32Const, 0, opI32Const, 0, opI32Const, 0, opCall, 0})))
	m.export("fill", coreFunc, m.define(m.typeOf(nil, nil), body([]byte{
		opLoop, formEmpty, opI32Const, 0, opI32Const, 1, opI32Const, 0x80, 0x80, 0x04, opBulk, 11, 0, 0x0c, 0, opEnd})))
	// Twenty thousand divisions a turn: checks must come between them.
	m.export("divide", coreFunc, m.define(m.typeOf(nil, nil), body(slices.Concat([]byte{opLoop, formEmpty, 0x42, 1},
		bytes.Repeat([]byte{0x42, 3, 0x80}, 20_000), []byte{opDrop, 0x0c, 0, opEnd}))))
	m.export("knock", coreFunc, m.define(m.typeOf(nil, nil), body(bytes.Repeat([]byte{
		opI32Const, 0, opI32Const, 0, opI32Const, 16, opCall, 1}, 100))))
	m.memory = true
	m.export(memoryName, coreMemory, 0)
	return m.bytes()
}

// A guest that never returns is stopped when its context ends, and does not block garbage
// collection in the meantime, which briefly stops all goroutines.
func TestRunawayGuest(t *testing.T) {
	h := openHost(t, Config{})
	g := compile(t, h, looping())
	for _, name := range []string{"loop", "fill", "divide", "recurse"} {
		t.Run(name, func(t *testing.T) {
			ctx, stop := context.WithCancelCause(t.Context())
			ended := make(chan error, 1)
			go func() {
				_, err := g.Invoke(ctx, Process{}, name, ReturnsKnown)
				ended <- err
			}()
			for range 3 {
				runtime.GC()
			}
			select {
			case err := <-ended:
				t.Fatalf("it ended by itself: %v", err)
			default:
			}
			enough := errors.New("enough")
			stop(enough)
			if err := <-ended; !errors.Is(err, enough) {
				t.Errorf("got %v, want %v", err, enough)
			}
		})
	}
}

// After its context has ended, a guest can make no further call, and the embedder's call
// fails, whatever the guest did.
func TestContextEndsDuringACall(t *testing.T) {
	g := compile(t, openHost(t, Config{}), looping())
	ctx, stop := context.WithCancelCause(t.Context())
	enough := errors.New("enough")
	var in *Instance
	calls := 0
	in, err := g.Instantiate(ctx, Process{Open: func(context.Context, string) (Grant, error) {
		calls++
		if calls == 3 {
			in.interrupt.Set(interrupted) // as when the context ends, a moment later
			stop(enough)
		}
		return Grant{}, kv.ErrAccessDenied
	}})
	testkit.Must(t, err)
	defer func() { testkit.Must(t, in.Close(context.Background())) }()
	if _, err := in.Invoke(ctx, "knock", ReturnsKnown); !errors.Is(err, enough) {
		t.Errorf("got %v, want %v", err, enough)
	}
	if calls != 3 {
		t.Errorf("%d calls were made, want 3", calls)
	}
	if _, err := in.Invoke(t.Context(), "knock", ReturnsKnown); !errors.Is(err, errBroken) {
		t.Errorf("afterwards: %v, want %v", err, errBroken)
	}
}

// beginning returns a module whose start function has this code; function 0 is `open`.
func beginning(code []byte) []byte {
	var m moduleWriter
	m.importFunc(draft2.module("store"), "open", m.typeOf([]api.ValueType{i32, i32, i32}, nil))
	start := m.define(m.typeOf(nil, nil), body(code))
	m.export(reallocName, coreFunc, m.define(m.typeOf(reallocParams, oneWord), body([]byte{opI32Const, 32})))
	m.memory = true
	m.export(memoryName, coreMemory, 0)
	binary := m.bytes()
	codes := bytes.LastIndex(binary, section(coreCodeSection, appendU32(nil, uint32(len(m.codes))), bytes.Join(m.codes, nil)))
	return slices.Concat(binary[:codes], section(coreStartSection, appendU32(nil, start)), binary[codes:])
}

// A module's start function runs once the instance is complete, and can be interrupted.
func TestStartFunction(t *testing.T) {
	h := openHost(t, Config{})
	opens := compile(t, h, beginning([]byte{opI32Const, 0, opI32Const, 0, opI32Const, 16, opCall, 0}))
	in, err := opens.Instantiate(t.Context(), Process{Open: NewMemory(kv.Limits{}).Open})
	testkit.Must(t, err)
	if openHandles(in) != 1 {
		t.Errorf("%d handles, want the start function's one", openHandles(in))
	}
	testkit.Must(t, in.Close(t.Context()))
	for _, e := range opens.exports() {
		if e.Name == beginName {
			t.Errorf("%s is shown", beginName)
		}
	}
	loops := compile(t, h, beginning([]byte{opLoop, formEmpty, 0x0c, 0, opEnd}))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := loops.Instantiate(ctx, Process{}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a start function that never ends: %v", err)
	}
}

// The guest must not call the host while it allocates memory for it.
func TestReentry(t *testing.T) {
	g := compile(t, openHost(t, Config{}), looping())
	store := NewMemory(kv.Limits{})
	testkit.Must(t, store.Bucket("").Set(t.Context(), "", []byte("value")))
	_, err := g.Invoke(t.Context(), Process{Open: store.Open}, "reenter", ReturnsKnown)
	if !errors.Is(err, errReentered) {
		t.Errorf("got %v, want %v", err, errReentered)
	}
}
