package wasi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// forwarded is a function that a test guest imports, and exports as "module#name".
type forwarded struct {
	module, name    string
	params, results []api.ValueType
}

func words(n int) []api.ValueType { return slices.Repeat(oneWord, n) }

// Addresses in the memory of a forwarder.
const (
	resultAt = 0x100
	heapTop  = 0x200 // holds the address that cabi_realloc returns next
	heapAt   = 0x4000
)

// forwarder writes a guest that passes calls on to its imports. Its cabi_realloc never frees memory.
func forwarder(imports ...forwarded) []byte {
	var m moduleWriter
	for _, f := range imports {
		m.importFunc(f.module, f.name, m.typeOf(f.params, f.results))
	}
	for i, f := range imports {
		var code []byte
		for p := range f.params {
			code = appendU32(append(code, opLocalGet), uint32(p))
		}
		code = appendU32(append(code, opCall), uint32(i))
		m.export(f.module+"#"+f.name, coreFunc, m.define(m.typeOf(f.params, f.results), body(code)))
	}
	top := appendS32([]byte{opI32Const}, heapTop)
	load := append(slices.Clip(top), 0x28, 2, 0)
	code := slices.Concat(load, // the result
		top, load, []byte{opLocalGet, 3, 0x6a, opI32Const, 3, 0x6a, opI32Const, 0x7c, 0x71, 0x36, 2, 0}) // top = (top + size + 3) & -4
	m.export(reallocName, coreFunc, m.define(m.typeOf(reallocParams, oneWord), body(code)))
	m.memory = true
	m.export(memoryName, coreMemory, 0)
	return m.bytes()
}

// scriptedGuest is an instance of a forwarder.
type scriptedGuest struct {
	*Instance
	t *testing.T
}

func newScriptedGuest(t *testing.T, cfg Config, p Process, imports ...forwarded) scriptedGuest {
	t.Helper()
	in, err := compile(t, openHost(t, cfg), forwarder(imports...)).Instantiate(t.Context(), p)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, in.Close(context.Background())) })
	in.memory.WriteUint32Le(heapTop, heapAt)
	return scriptedGuest{in, t}
}

// try calls an import. Each argument is an int, or a string that is passed as its address and length.
func (p scriptedGuest) try(ctx context.Context, f forwarded, args ...any) error {
	var flat []uint64
	for _, a := range args {
		text, ok := a.(string)
		if !ok {
			flat = append(flat, uint64(a.(int)))
			continue
		}
		at := readWord(p.Instance, heapTop)
		p.memory.WriteString(at, text)
		p.memory.WriteUint32Le(heapTop, (at+uint32(len(text))+3)&^3)
		flat = append(flat, uint64(at), uint64(len(text)))
	}
	_, err := p.run(ctx, p.module.ExportedFunction(f.module+"#"+f.name), flat...)
	return err
}

// do is try for calls that must succeed.
func (p scriptedGuest) do(f forwarded, args ...any) {
	p.t.Helper()
	testkit.Must(p.t, p.try(p.t.Context(), f, args...))
}

// text returns the string whose address and length are at an address.
func (p scriptedGuest) text(at uint32) string {
	b, _ := p.memory.Read(readWord(p.Instance, at), readWord(p.Instance, at+4))
	return string(b)
}

// texts returns the strings in the list of a result, whose elements have perElement strings each.
func (p scriptedGuest) texts(perElement uint32) (all []string) {
	for i := range perElement * readWord(p.Instance, resultAt+8) {
		all = append(all, p.text(readWord(p.Instance, resultAt+4)+i*stringBytes))
	}
	return all
}

// The first byte of a result's payload, if that is an option or a bool.
const (
	optionNone = 0
	optionSome = 1
	boolTrue   = 1
)

// firstHandle is the handle of the first resource that a guest opens.
const firstHandle = 1

// expectOK checks that the last result is ok, and the first byte of its payload.
func (p scriptedGuest) expectOK(what string, payload byte) {
	p.t.Helper()
	p.expect(what, 0, payload)
}

// expectError checks that the last result is an error, and its case.
func (p scriptedGuest) expectError(what string, errorCase byte) {
	p.t.Helper()
	p.expect(what, 1, errorCase)
}

func (p scriptedGuest) expect(what string, result, payload byte) {
	p.t.Helper()
	if got, want := [2]byte{p.bytes(resultAt), p.bytes(resultAt + 4)}, [2]byte{result, payload}; got != want {
		p.t.Errorf("%s: got result and payload %v, want %v", what, got, want)
	}
}

func TestLogging(t *testing.T) {
	for _, module := range []string{"wasi:logging/logging@0.1.0-draft", "wasi:logging/logging"} {
		log := forwarded{module, "log", words(5), nil}
		var got []string
		p := newScriptedGuest(t, Config{}, Process{Log: func(level slog.Level, about, message string) {
			got = append(got, fmt.Sprint(int(level), " ", about, " ", message))
		}}, log)
		for level := range 6 {
			p.do(log, level, "shop", "olá")
		}
		p.do(log, 2, strings.Repeat("c", 300), "a"+strings.Repeat("é", 3000)) // cut inside a character
		want := []string{
			"-8 shop olá", "-4 shop olá", "0 shop olá", "4 shop olá", "8 shop olá", "12 shop olá",
			"0 " + strings.Repeat("c", 256) + "... a" + strings.Repeat("é", 2047) + "...",
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", module, got, want)
		}
		expectTrap(t, p.try(t.Context(), log, 6, "", "no such level"))
		newScriptedGuest(t, Config{}, Process{}, log).do(log, 2, "", "discarded")
	}
}

func TestBlockedLogEndsWithTheContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log := forwarded{"wasi:logging/logging", "log", words(5), nil}
	p := newScriptedGuest(t, Config{}, Process{Log: func(slog.Level, string, string) {
		cancel()
		<-t.Context().Done()
	}}, log)
	if err := p.try(ctx, log, 2, "", ""); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want %v", err, context.Canceled)
	}
}

func TestConfigOfGuests(t *testing.T) {
	const caseUpstream = 0 // of the error of wasi:config
	for _, name := range []string{"runtime@0.2.0-draft", "store@0.2.0-draft", "store@0.2.0-draft-2024-09-27", "store@0.2.0-rc.1"} {
		get, all := forwarded{"wasi:config/" + name, "get", words(3), nil}, forwarded{"wasi:config/" + name, "get-all", words(1), nil}
		p := newScriptedGuest(t, Config{}, Process{Config: map[string]string{"title": "Olá", "empty": ""}, Env: []string{"HOME=/"}}, get, all)
		for key, want := range map[string]string{"title": "Olá", "empty": ""} {
			p.do(get, key, resultAt)
			p.expectOK(key, optionSome)
			if p.text(resultAt+8) != want {
				t.Errorf("%s: %s is %q, want %q", name, key, p.text(resultAt+8), want)
			}
		}
		p.do(get, "HOME", resultAt)
		p.expectOK("a missing key", optionNone)
		p.do(all, resultAt)
		if got, want := p.texts(2), []string{"empty", "", "title", "Olá"}; p.bytes(resultAt) != 0 || !slices.Equal(got, want) {
			t.Errorf("%s: get-all returned %q, want %q", name, got, want)
		}

		p = newScriptedGuest(t, Config{}, Process{Config: map[string]string{"binary": "\xff"}}, get, all)
		p.do(get, "binary", resultAt)
		p.expectError("a value that is not text", caseUpstream)
		p.do(all, resultAt)
		p.expectError("get-all with it", caseUpstream)
		if !strings.Contains(p.text(resultAt+8), "UTF-8") {
			t.Errorf("%s: the error is %q", name, p.text(resultAt+8))
		}
	}
}

// Unknown functions of any type trap only when they are called, also in interfaces that the host provides in part.
func TestTrapUnknownImports(t *testing.T) {
	open := forwarded{draft.module("store"), "open", words(3), nil}
	unknown := []forwarded{
		{"wasi:blobstore/blobstore@0.2.0-draft", "get-container", words(3), nil},
		{draft.module("store"), "rename", nil, oneWord},
		{"wasi:cli/exit@0.2.0", "exit-later", oneWord, nil},
		{preview1, "fd_dance", []api.ValueType{i64, api.ValueTypeF64}, []api.ValueType{i64, i32}},
		{"env", "wide", words(200), nil},
		{trapModule, "0", nil, nil},
		{hostModule, unknownName, oneWord, nil},
	}
	for _, f := range unknown {
		p := newScriptedGuest(t, Config{TrapUnknownImports: true}, Process{Open: NewMemory(kv.Limits{}).Open}, slices.Insert(slices.Clone(unknown), 2, open)...)
		p.do(open, "", resultAt)
		p.expectOK("open", firstHandle)
		err := p.try(t.Context(), f, slices.Repeat([]any{0}, len(f.params))...)
		if want := fmt.Sprintf("the guest called %q of %q, which the host does not provide", f.name, f.module); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}

	h := openHost(t, Config{TrapUnknownImports: true})
	for what, binary := range map[string][]byte{
		"a known function of another type": forwarder(forwarded{open.module, open.name, nil, nil}),
		"a memory":                         foreign("m", coreMemory, 0, 1),
	} {
		_, err := h.Compile(t.Context(), binary)
		if missing, ok := errors.AsType[*ImportError](err); !ok || missing.Unknown {
			t.Errorf("%s: got %v, want an import error that traps cannot avoid", what, err)
		}
	}
	if _, err := h.Compile(t.Context(), coreOf(slices.Repeat([][2]string{{"env", "f"}}, maxTraps+1))); err == nil || !strings.Contains(err.Error(), "more than 2000 unknown functions") {
		t.Errorf("too many unknown functions: %v", err)
	}
}

// With traps, no module is refused for an unknown function.
func FuzzDivert(f *testing.F) {
	h, err := Open(context.Background(), Config{TrapUnknownImports: true})
	testkit.Must(f, err)
	f.Cleanup(func() { testkit.Must(f, h.Close(context.Background())) })
	f.Add(forwarder(forwarded{"env", "f", oneWord, oneWord}, plainOpen, forwarded{trapModule, "0", nil, nil}))
	f.Add(openBody("Go"))
	f.Add(asyncGuest("$root", "[waitable-set-new]", "[async-lift]f"))
	f.Add(executing(opBlock, formRefNull, 0x6e, opUnreachable, opEnd, opDrop))
	f.Fuzz(func(t *testing.T, binary []byte) {
		g, err := h.Compile(t.Context(), binary)
		if missing, ok := errors.AsType[*ImportError](err); ok && missing.Unknown {
			t.Fatal(err)
		}
		if err == nil {
			testkit.Must(t, g.Close(t.Context()))
		}
	})
}

// An interface with many functions does not hide the others.
func TestRefusalsListInterfaces(t *testing.T) {
	var imports [][2]string
	for i := range 10 {
		imports = append(imports, [2]string{"wasi:blobstore/types@0.2.0-draft", fmt.Sprint("f", i)}, [2]string{"env", fmt.Sprint("g", i)})
	}
	imports = append(imports, [2]string{"wasi:logging/logging@0.2.0", "log"}, [2]string{draft.module("atomics"), "swap"}, [2]string{"a:b/c\x1b", "f"})
	_, err := openHost(t, Config{}).Compile(t.Context(), coreOf(imports))
	want := []string{
		"wasi:blobstore/types@0.2.0-draft", `"g0" of "env" (and 9 more)`, "wasi:logging/logging@0.2.0",
		`"swap" of "wasi:keyvalue/atomics@0.2.0-draft"`, `"f" of "a:b/c\x1b"`,
	}
	missing, ok := errors.AsType[*ImportError](err)
	if !ok || !missing.Unknown || len(missing.Imports) != len(imports) || !strings.Contains(err.Error(), ": "+strings.Join(want, ", ")+";") {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestInspectAcceptsWatchers(t *testing.T) {
	var m moduleWriter
	m.export("wasi:keyvalue/watcher@0.2.0-draft2#on-set", coreFunc, m.define(m.typeOf(words(5), nil), body(nil)))
	m.export("wasi:keyvalue/watcher@0.2.0-draft2#on-delete", coreFunc, m.define(m.typeOf(words(3), nil), body(nil)))
	r, err := openHost(t, Config{}).Inspect(t.Context(), m.bytes())
	testkit.Must(t, err)
	if !r.Watcher || r.Problem != nil {
		t.Errorf("got %+v, want a watcher without a problem", r)
	}
}

// Compile checks cabi_realloc only if a guest imports wasi:keyvalue, which a watcher need not do.
func TestWatcherWithAWrongRealloc(t *testing.T) {
	var m moduleWriter
	m.export("wasi:keyvalue/watcher@0.2.0-draft2#on-set", coreFunc, m.define(m.typeOf(words(5), nil), body(nil)))
	m.export("wasi:keyvalue/watcher@0.2.0-draft2#on-delete", coreFunc, m.define(m.typeOf(words(3), nil), body(nil)))
	m.export(reallocName, coreFunc, m.define(m.typeOf(reallocParams, nil), body(nil)))
	in, err := compile(t, openHost(t, Config{}), m.bytes()).Instantiate(t.Context(), Process{Open: NewMemory(kv.Limits{}).Open})
	testkit.Must(t, err)
	defer in.Close(t.Context())
	err = in.Tell(t.Context(), "", &kv.Event{Kind: kv.EventDelete, Key: "a"})
	if !errors.Is(err, kv.ErrInvalid) || !strings.Contains(err.Error(), "want (i32, i32, i32, i32) -> i32") {
		t.Errorf("got %v, want an error that gives the type of cabi_realloc", err)
	}
}
