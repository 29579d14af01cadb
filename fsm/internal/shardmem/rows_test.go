package shardmem

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/internal/testkit"
)

func TestInvariantsOfTheBuffer(t *testing.T) {
	for want, misuse := range map[string]func(*Rows){
		"a move would replace": func(r *Rows) { r.BeginMove(); r.BeginMove() },
		"rows bypass":          func(r *Rows) { r.BeginBypass(nil) },
	} {
		got := testkit.PanicOf(func() { misuse(&Rows{newest: rowtable.New()}) })
		if strings.Contains(got, want) != invariant.Enabled {
			t.Errorf("the panic is %q, with checks %v; they say %q", got, invariant.Enabled, want)
		}
	}
}
