package wasi

import (
	"flag"
	"os"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

var rewrite = flag.String("rewrite", "", "a core module to insert the checks of interrupt.go into")

// TestRewrite is a step of make lua: the gateway's interpreter is stopped as guests are.
func TestRewrite(t *testing.T) {
	if *rewrite == "" {
		t.Skip("no -rewrite")
	}
	module, err := os.ReadFile(*rewrite)
	testkit.Must(t, err)
	w := rewriter{ignoresGrowth: true}
	testkit.Must(t, w.rewrite(module))
	if len(w.foreign) > 0 {
		t.Fatalf("the module imports %v", w.foreign)
	}
	testkit.Must(t, os.WriteFile(*rewrite, w.out, 0o644))
}
