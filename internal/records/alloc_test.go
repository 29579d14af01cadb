//go:build !race

// With the race detector, sync.Pool drops items on purpose, which causes more allocations.

package records

import (
	"runtime"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestNothingWithoutEndFillsTheMemory: a crafted file may be small when compressed and still expand
// without end.
func TestNothingWithoutEndFillsTheMemory(t *testing.T) {
	testkit.Slow(t)
	for _, c := range []struct {
		name  string
		input endless
	}{
		{"a line", endless{again: "x"}},
		{"blanks", endless{again: " "}},
		{"a value", endless{text: `{"key":"k","value":"`, again: "x"}},
		{"a number", endless{text: `{"key":"k","value":`, again: "1"}},
		{"an array as a value", endless{text: `{"key":"k","value":[0`, again: ",0"}},
		{"blanks in a pair", endless{text: `{"key":`, again: " "}},
		{"arrays in arrays", endless{again: "["}},
		{"fields", endless{text: `{"key":"k"`, again: `,"":0`}},
		{"a cell", endless{text: "key,value\na,", again: "x"}},
		{"a quoted cell", endless{text: "key,value\na,\"", again: "x"}},
		{"cells", endless{text: "key,value\n", again: ","}},
		{"a quoted value", endless{text: "A='", again: "x\n"}},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		var got error
		for _, err := range Pairs(&c.input, Options{}) {
			got = err
		}
		runtime.ReadMemStats(&after)
		if got == nil || !strings.HasPrefix(got.Error(), "line ") {
			t.Errorf("%s: got %v, want an error with its line", c.name, got)
		}
		if used := after.TotalAlloc - before.TotalAlloc; used > 128<<20 {
			t.Errorf("%s: got %d MiB allocated, want at most 128", c.name, used>>20)
		}
	}
}
