package wasi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero/api"
)

// dialect is a version of the package wasi:keyvalue, or Spin's own interface.
type dialect uint8

// The dialects in use. They differ in the cursor of list-keys (u64, string) and the
// number of increment (u64, s64). Only draft2 has compare-and-swap. Spin's draft2 has another
// get-many, see componentspin.go. Spin's own interface is that of store with other names,
// get-keys instead of list-keys, and an additional case of error.
const (
	draft dialect = iota
	draft2
	spin
	spinStore
	dialects = iota
)

func (d dialect) String() string {
	return [dialects]string{"0.2.0-draft", "0.2.0-draft2", "0.2.0-draft2 (Spin)", spinModule}[d]
}

// packageName is the prefix of the modules that the host provides.
const packageName = "wasi:keyvalue/"

// spinModule is the name under which guests import Spin's own interface.
const spinModule = "fermyon:spin/key-value@2.0.0"

// modules returns the names of a dialect's interfaces.
func (d dialect) modules() []string {
	if d == spinStore {
		return []string{spinModule}
	}
	return []string{d.module("store"), d.module("batch"), d.module("atomics")}
}

// module returns the name under which a guest imports an interface.
func (d dialect) module(iface string) string {
	if d == spinStore {
		return spinModule
	}
	return packageName + iface + "@" + [dialects]string{"0.2.0-draft", "0.2.0-draft2", "0.2.0-draft2"}[d]
}

// Core types, abbreviated for the table of signatures below.
const (
	i32 = api.ValueTypeI32
	i64 = api.ValueTypeI64
)

// function is a function that a guest can import.
type function struct {
	iface string
	name  string              // according to the canonical ABI
	in    []api.ValueType     // its parameters, flattened
	only  []dialect           // the dialects that have it; nil: all versions of wasi:keyvalue
	area  area                // memory for its result; the zero value: no result
	do    func(c *call) error // the guest receives an error as its result
}

// area is the memory that a caller provides for a result: its last parameter.
type area struct{ size, align uint32 }

var (
	newer    = []dialect{draft2, spin}
	spinOnly = []dialect{spinStore}
)

// functions are all functions that a guest can import. Their results always take more than
// one core value and so are passed in memory; the layouts are in lower.go.
var functions = []function{
	{iface: "store", name: "open", in: []api.ValueType{i32, i32}, area: small, do: open},
	{iface: "store", name: "[resource-drop]bucket", in: []api.ValueType{i32}, do: dropBucket},
	{iface: "store", name: "[method]bucket.get", in: []api.ValueType{i32, i32, i32}, area: small, do: get},
	{iface: "store", name: "[method]bucket.set", in: []api.ValueType{i32, i32, i32, i32, i32}, area: small, do: set},
	{iface: "store", name: "[method]bucket.delete", in: []api.ValueType{i32, i32, i32}, area: small, do: remove},
	{iface: "store", name: "[method]bucket.exists", in: []api.ValueType{i32, i32, i32}, area: small, do: exists},
	{iface: "store", name: "[method]bucket.list-keys", in: []api.ValueType{i32, i32, i64}, only: []dialect{draft}, area: pageNumbered, do: listNumbered},
	{iface: "store", name: "[method]bucket.list-keys", in: []api.ValueType{i32, i32, i32, i32}, only: newer, area: pageNamed, do: listNamed},

	{iface: "batch", name: "get-many", in: []api.ValueType{i32, i32, i32}, only: []dialect{draft, draft2}, area: small, do: getMany},
	{iface: "batch", name: "get-many", in: []api.ValueType{i32, i32, i32}, only: []dialect{spin}, area: small, do: getMany},
	{iface: "batch", name: "set-many", in: []api.ValueType{i32, i32, i32}, area: small, do: setMany},
	{iface: "batch", name: "delete-many", in: []api.ValueType{i32, i32, i32}, area: small, do: deleteMany},

	{iface: "atomics", name: "increment", in: []api.ValueType{i32, i32, i32, i64}, only: []dialect{draft}, area: number, do: increment},
	{iface: "atomics", name: "increment", in: []api.ValueType{i32, i32, i32, i64}, only: newer, area: number, do: increment},
	{iface: "atomics", name: "[static]cas.new", in: []api.ValueType{i32, i32, i32}, only: newer, area: small, do: casNew},
	{iface: "atomics", name: "[method]cas.current", in: []api.ValueType{i32}, only: newer, area: small, do: casCurrent},
	{iface: "atomics", name: "swap", in: []api.ValueType{i32, i32, i32}, only: newer, area: swapped, do: casSwap},
	{iface: "atomics", name: "[resource-drop]cas", in: []api.ValueType{i32}, only: newer, do: dropCas},

	{iface: "key-value", name: "[static]store.open", in: []api.ValueType{i32, i32}, only: spinOnly, area: small, do: open},
	{iface: "key-value", name: "[resource-drop]store", in: []api.ValueType{i32}, only: spinOnly, do: dropBucket},
	{iface: "key-value", name: "[method]store.get", in: []api.ValueType{i32, i32, i32}, only: spinOnly, area: small, do: get},
	{iface: "key-value", name: "[method]store.set", in: []api.ValueType{i32, i32, i32, i32, i32}, only: spinOnly, area: small, do: set},
	{iface: "key-value", name: "[method]store.delete", in: []api.ValueType{i32, i32, i32}, only: spinOnly, area: small, do: remove},
	{iface: "key-value", name: "[method]store.exists", in: []api.ValueType{i32, i32, i32}, only: spinOnly, area: small, do: exists},
	{iface: "key-value", name: "[method]store.get-keys", in: []api.ValueType{i32}, only: spinOnly, area: small, do: getKeys},
}

// of reports whether a dialect has the function.
func (f *function) of(d dialect) bool {
	return slices.Contains(f.only, d) || f.only == nil && d != spinStore
}

// params returns the function's parameters; the last one is the address for the result, if
// there is one.
func (f *function) params() []api.ValueType {
	if f.area.size == 0 {
		return f.in
	}
	return append(f.in[:len(f.in):len(f.in)], i32)
}

// results returns what the host's side returns to the adapter: the number of blocks, if the function has a result.
func (f *function) results() []api.ValueType {
	if f.area.size == 0 {
		return nil
	}
	return oneWord
}

// imported returns the function for an import; nil if there is none. newer is the dialect
// that the guest means by 0.2.0-draft2.
func imported(module, name string, newer dialect) (*function, dialect) {
	for _, d := range []dialect{draft, newer, spinStore} {
		for i := range functions {
			if f := &functions[i]; f.of(d) && f.name == name && d.module(f.iface) == module {
				return f, d
			}
		}
	}
	return nil, 0
}

// label returns the function's name in Stats, in WIT syntax.
func (f *function) label() string {
	name := f.name
	if at := strings.IndexByte(name, ']'); at > 0 && !strings.HasPrefix(name, "[resource-drop]") {
		name = name[at+1:]
	}
	return fmt.Sprintf("%s.%s", f.iface, name)
}
