package wasi

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/wasi/internal/wit"
)

// A dialect has exactly the functions in its WIT, with the parameters and the memory for
// results that the canonical ABI derives from their types.
func TestFunctionsAreThoseOfTheWIT(t *testing.T) {
	for d := range dialect(dialects) {
		names, err := filepath.Glob(filepath.Join("wit", [dialects]string{"draft", "draft2-original", "draft2", "spin"}[d], "*.wit"))
		testkit.Must(t, err)
		var files []string
		for _, name := range names {
			if base := filepath.Base(name); base == "world.wit" || base == "watcher.wit" { // guests export a watcher
				continue
			}
			b, err := os.ReadFile(name)
			testkit.Must(t, err)
			files = append(files, string(b))
		}
		p, err := wit.Read(files...)
		testkit.Must(t, err)
		if !strings.HasSuffix(d.module("store"), "@"+p.Version) {
			t.Errorf("%v: the WIT is of version %q", d, p.Version)
		}
		want, got := make(map[string]string), make(map[string]string)
		for iface, functions := range p.Functions {
			for name, f := range functions {
				var result area
				if f.InMemory() {
					result = area{f.Result.Size, f.Result.Align}
				}
				want[iface+"@"+p.Version+" "+name] = coreType(f.Core()) + fmt.Sprint(result)
			}
		}
		for i := range functions {
			if f := &functions[i]; f.of(d) {
				got[d.module(f.iface)+" "+f.name] = coreType(f.params(), nil) + fmt.Sprint(f.area)
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("%v: the functions are\n%v\nwant\n%v", d, got, want)
		}
	}
}

// An import is found only under the name that components use.
func TestImported(t *testing.T) {
	for _, c := range []struct{ module, name, want string }{
		{"wasi:keyvalue/batch@0.2.0-draft2", "get-many", "batch.get-many"},
		{"wasi:keyvalue/batch@0.2.0-draft", "get-many", "batch.get-many"},
		{"wasi:keyvalue/store@0.2.0-draft", "[method]bucket.list-keys", "store.bucket.list-keys"},
		{"wasi:keyvalue/atomics@0.2.0-draft2", "swap", "atomics.swap"},
		{"wasi:keyvalue/atomics@0.2.0-draft", "swap", ""},
		{"wasi:keyvalue/store@0.2.0-draft2", "get-many", ""},
		{"wasi:keyvalue/batch", "get-many", ""},
		{"wasi:keyvalue/batch@0.2.0-draft3", "get-many", ""},
	} {
		got := ""
		if f, _ := imported(c.module, c.name, draft2); f != nil {
			got = f.label()
		}
		if got != c.want {
			t.Errorf("%s %s is %q, want %q", c.module, c.name, got, c.want)
		}
	}
	var s Stats
	if len(functions) > len(s.counts) {
		t.Errorf("%d functions, but Stats has room for %d", len(functions), len(s.counts))
	}
}
