package wasi

import (
	"bytes"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// These tests read what Plug writes. `make test-guests` validates and runs it in wasmtime and Node.js.

func mustRead(t *testing.T, binary []byte) component {
	t.Helper()
	c, err := readComponentBinary(binary)
	testkit.Must(t, err)
	return c.found
}

// pluggable writes a guest whose type 0 is an empty interface, and whose instance 0 is an import of store.
func pluggable(sections ...[]byte) []byte {
	return componentOf(typesOf([]byte{typeInstance, 0}), importsOf(extern(draft2.module("store"), byte(sortInstance), 0)), slices.Concat(sections...))
}

var exportsFunction = slices.Concat(typesOf(takes()), liftOf(1), exportOf("run", 0))

func TestPlugChoosesTheAdapter(t *testing.T) {
	for file, want := range map[string]string{
		"../examples/conformance/draft.wasm":  originalAdapter,
		"../examples/conformance/draft2.wasm": originalAdapter,
		"testdata/components/spin.wasm":       currentAdapter,
		"testdata/components/named.wasm":      currentAdapter,
	} {
		guest, err := os.ReadFile(file)
		testkit.Must(t, err)
		plugged, err := Plug(guest)
		testkit.Must(t, err)
		if !bytes.Contains(plugged, guest) || !bytes.Contains(plugged, []byte(want)) {
			t.Errorf("%s: the result lacks the guest or its adapter", file)
		}
		before, after := mustRead(t, guest), mustRead(t, plugged)
		if want := mustRead(t, []byte(want)).imports; !slices.Equal(after.imports, want) {
			t.Errorf("%s: the imports are %q, want %q", file, after.imports, want)
		}
		if got, want := slices.Sorted(maps.Keys(after.exports)), slices.Sorted(maps.Keys(before.exports)); !slices.Equal(got, want) {
			t.Errorf("%s: the exports are %q, want %q", file, got, want)
		}
	}
}

func TestPlugKeepsTheGuestsOtherImports(t *testing.T) {
	plugged, err := Plug(pluggable(importsOf(extern("wasi:io/poll@0.2.0", byte(sortInstance), 0), extern("wasi:io/error@0.2.1", byte(sortInstance), 0)), exportsFunction))
	testkit.Must(t, err)
	var want []string
	for _, name := range mustRead(t, []byte(originalAdapter)).imports {
		want = append(want, strings.Replace(name, "@0.2.0", "@0.2.2", 1))
	}
	want = append(want, "wasi:io/poll@0.2.0", "wasi:io/error@0.2.1")
	if got := mustRead(t, plugged).imports; !slices.Equal(got, want) {
		t.Errorf("the imports are %q, want %q", got, want)
	}
}

// The outer component already has 64 types, so its next index takes two bytes.
func TestNestingRenumbersTypes(t *testing.T) {
	const u8, s32 = 0x7d, 0x7f
	// An interface with an alias of the component's type, and a list of its own type 0.
	iface := func(outer ...byte) []byte {
		return slices.Concat([]byte{typeInstance, 2, declaresAlias, byte(sortType), aliasOfOuter, 1}, outer, []byte{declaresType, typeList, 0})
	}
	inner := componentOf(
		typesOf([]byte{typeResource, s32, 0}, []byte{typeOwn, 0}, []byte{typeList, u8}, []byte{typeTuple, 3, 2, u8, 2}, iface(3)),
		importsOf(extern("a", byte(sortInstance), 4), extern("b", byte(sortType), 1)),
		typesOf([]byte{typeBorrow, 5}))
	n := nesting{outer: &componentWriter{}}
	n.outer.counts[sortType] = 64
	testkit.Must(t, n.instantiate(inner))
	want := slices.Concat(
		typesOf([]byte{typeList, u8}), typesOf([]byte{typeTuple, 3, 0xc0, 0, u8, 0xc0, 0}), typesOf(iface(0xc1, 0)),
		importsOf(extern("a", byte(sortInstance), 66)), importsOf(extern("b", byte(sortType), 1)), typesOf([]byte{typeBorrow, 0xc3, 0}),
		section(sectionComponent, inner),
		section(sectionInstance, vector(slices.Concat([]byte{instanceOfComponent, 0}, vector(named("a", byte(sortInstance), 0), named("b", byte(sortType), 67))))))
	if !bytes.Equal(n.outer.out, want) {
		t.Errorf("got\n% x\nwant\n% x", n.outer.out, want)
	}
}

func TestPlugRefuses(t *testing.T) {
	guest := readComponent(t, "spin.wasm")
	plugged, err := Plug(guest)
	testkit.Must(t, err)
	bucket := aliasOf(append([]byte{byte(sortType), aliasOfExport, 0}, named("bucket")...)...) // type 1
	exportsInstance := func(name string, arguments ...[]byte) []byte {
		instance := append([]byte{instanceOfComponent, 0}, vector(arguments...)...)
		return slices.Concat(section(sectionInstance, vector(instance)), exportsOf(extern(name, byte(sortInstance), 1, 0)))
	}
	for _, c := range []struct {
		binary []byte
		says   string
	}{
		{nil, "not WebAssembly"},
		{[]byte("(component)"), "text format"},
		{readComponent(t, "current-module.wasm"), "this is a core module"},
		{readComponent(t, "greeter.wasm"), "does not import wasi:keyvalue"},
		{[]byte(currentAdapter), "does not import wasi:keyvalue"},
		{plugged, "already contains the adapter"},
		{guest[:len(guest)/2], "are left"},
		{pluggable(), "exports nothing"},
		{pluggable(section(sectionModule, []byte(corePreamble+"\x01\x09")), exportsFunction), "core module 0: section 1"},
		{pluggable(typesOf([]byte{0x01})), "type 0x01 is unknown"},
		{pluggable(section(sectionInstance, vector([]byte{9}))), "instance 0x09 is unknown"},
		{pluggable(importsOf(extern("wasi:keyvalue/store@0.3.0", byte(sortInstance), 0))), `imports "wasi:keyvalue/store@0.3.0", but the adapter provides only`},
		{pluggable(importsOf(extern("f", byte(sortFunc), 9))), `the import "f" is undefined`},
		{pluggable(importsOf(extern("m", byte(sortCore), 0x11, 0))), `import "m" is a core module`},
		{pluggable(bucket, typesOf([]byte{typeOwn, 1}, takes(2)), importsOf(extern("f", byte(sortFunc), 3))), `import "f" uses a type of wasi:keyvalue`},
		{pluggable(bucket, exportsInstance("a:b/c", named("bucket", byte(sortType), 1))), `export "a:b/c" uses a type of wasi:keyvalue`},
		{readComponent(t, "current.wasm"), "manykv wasm watch"},
	} {
		if _, err := Plug(c.binary); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("got %v, want %q", err, c.says)
		}
	}
}

func FuzzPlug(f *testing.F) {
	for _, name := range []string{"current.wasm", "named.wasm", "shop.wasm", "spin.wasm"} {
		f.Add(readComponent(f, name))
	}
	f.Add(pluggable(exportsFunction))
	f.Add(pluggable(readComponent(f, "grammar.wasm")[preambleSize:]))
	f.Fuzz(func(t *testing.T, guest []byte) {
		before := allocated()
		plugged, err := Plug(guest)
		if grew := allocated() - before; grew > 64<<20+200*uint64(len(guest)) {
			t.Errorf("%d bytes made it allocate %d", len(guest), grew)
		}
		if err != nil {
			return
		}
		if !bytes.Contains(plugged, guest) {
			t.Error("the result lacks the guest")
		}
		again := nesting{outer: &componentWriter{}, provider: &nesting{}} // it provides nothing
		if err := again.instantiate(plugged); err != nil {
			t.Errorf("the result is unreadable, or still imports wasi:keyvalue: %v", err)
		}
	})
}
