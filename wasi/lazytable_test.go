package wasi

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/manykv/manykv/internal/testkit"
)

// The table of tabled has this offset, and this many empty elements at its end.
const tableOffset, tableRest = 3, 2

// tabled writes a guest with a table of n functions, whose export "call" runs some code and then calls an element. The
// first element is an import, the second has another type, and the others return one of several numbers.
func tabled(n int, code ...byte) []byte {
	var m moduleWriter
	number := m.typeOf(nil, oneWord)
	m.importFunc(preview1, "sched_yield", number)
	call := m.define(m.typeOf(oneWord, oneWord), body(slices.Concat(code, []byte{opLocalGet, 0, opCallTable, byte(number), 0})))
	m.export("call", coreFunc, call)
	const numbers = 7
	for i := range byte(numbers) {
		m.define(number, body([]byte{opI32Const, 10 + i}))
	}
	segment := append(appendU32([]byte{0, opI32Const, tableOffset, opEnd}, uint32(n)), 0, byte(call))
	for i := range n - 2 {
		segment = append(segment, byte(call)+1+byte(i%numbers))
	}
	m.elements = [][]byte{segment}
	m.table = true
	large := appendU32([]byte{1, formFuncRef, 0}, uint32(tableOffset+n+tableRest))
	return bytes.Replace(m.bytes(), section(coreTableSection, []byte{1, formFuncRef, 1, 1, 1}), section(coreTableSection, large), 1)
}

// Each index gives the same result or trap as in the original module, also the second time.
func TestLazyTable(t *testing.T) {
	h := openHost(t, Config{})
	module := tabled(minLazyElements)
	original, err := h.runtime.InstantiateWithConfig(t.Context(), module, wazero.NewModuleConfig())
	testkit.Must(t, err)
	lazy := instantiate(t, compile(t, h, module), Process{}).module
	want, got := original.ExportedFunction("call"), lazy.ExportedFunction("call")
	outcome := func(results []uint64, err error) string {
		line, _, _ := strings.Cut(fmt.Sprint(results, err), "\n") // without the stack trace
		return line
	}
	indices := []uint64{1 << 31, 1<<32 - 1}
	for i := range uint64(tableOffset + minLazyElements + tableRest + 1) {
		indices = append(indices, i, i)
	}
	outcomes := make(map[string]bool)
	for _, i := range indices {
		expected := outcome(want.Call(t.Context(), i))
		if actual := outcome(got.Call(t.Context(), i)); actual != expected {
			t.Fatalf("element %d: got %s, want %s", i, actual, expected)
		}
		outcomes[expected] = true
	}
	if len(outcomes) != 10 {
		t.Errorf("got %v, want 8 numbers and 2 traps", outcomes)
	}
}

// An instance costs no allocations for the elements that it does not call.
func TestLazyTableAllocations(t *testing.T) {
	g := compile(t, openHost(t, Config{}), tabled(minLazyElements))
	allocations := testing.AllocsPerRun(5, func() {
		in, err := g.Instantiate(t.Context(), Process{})
		testkit.Must(t, err)
		testkit.Must(t, in.Close(t.Context()))
	})
	if allocations >= minLazyElements {
		t.Errorf("%v allocations for %d elements", allocations, minLazyElements)
	}
}

// A module that could notice the difference stays as it is, and so does one that gains nothing.
func TestTablesThatAreNotLazy(t *testing.T) {
	plain := tabled(minLazyElements)
	for what, module := range map[string][]byte{
		"small":             tabled(minLazyElements - 1),
		"huge":              tabled(maxLazyElements + 1),
		"table.get":         tabled(minLazyElements, opI32Const, 5, opTableGet, 0, opDrop),
		"table.set":         tabled(minLazyElements, opI32Const, 5, opRefNull, formFuncRef, opTableSet, 0),
		"table.init":        tabled(minLazyElements, opI32Const, 0, opI32Const, 0, opI32Const, 0, opBulk, bulkTableInit, 0, 0),
		"table.copy":        tabled(minLazyElements, opI32Const, 0, opI32Const, 5, opI32Const, 1, opBulk, 14, 0, 0),
		"table.fill":        tabled(minLazyElements, opI32Const, 5, opRefNull, formFuncRef, opI32Const, 1, opBulk, 17, 0),
		"a tail call":       tabled(minLazyElements, opI32Const, 5, opTailCallTable, 0, 0),
		"unknown code":      tabled(minLazyElements, 0xff),
		"outside the table": bytes.Replace(plain, []byte{opI32Const, tableOffset, opEnd}, []byte{opI32Const, tableOffset + tableRest + 1, opEnd}, 1),
		"a negative offset": bytes.Replace(plain, []byte{opI32Const, tableOffset, opEnd}, []byte{opI32Const, 0x7f, opEnd}, 1),
		"cut":               plain[:len(plain)-1],
	} {
		if !bytes.Equal(lazyTable(module), module) {
			t.Errorf("%s: the module has changed", what)
		}
	}
}

// FuzzLazyTable checks that a valid module stays valid.
func FuzzLazyTable(f *testing.F) {
	rt := emptyRuntime(f)
	f.Add(tabled(minLazyElements))
	f.Fuzz(func(t *testing.T, module []byte) {
		lazy := lazyTable(module)
		if _, _, err := interruptible(module); err != nil {
			return // wazero might use all memory to compile it
		}
		for i, binary := range [][]byte{module, lazy} {
			compiled, err := compileModule(t.Context(), rt, binary)
			if err != nil && i == 0 {
				return
			}
			testkit.Must(t, err)
			testkit.Must(t, compiled.Close(t.Context()))
		}
	})
}
