package openreads

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/internal/testkit"
)

func TestInvariantOfEnd(t *testing.T) {
	for name, misuse := range map[string]func(*Tracker){
		"twice":       func(r *Tracker) { r.End(r.Begin()); r.End(0) },
		"never begun": func(r *Tracker) { r.End(r.Begin() + 1) },
		"twice, and old": func(r *Tracker) {
			r.End(r.Begin())
			outlast(r)
			r.End(0)
		},
	} {
		got := testkit.PanicOf(func() { misuse(new(Tracker)) })
		if strings.Contains(got, "did not begin") != invariant.Enabled {
			t.Errorf("%s: the panic is %q, with checks %v", name, got, invariant.Enabled)
		}
	}
}

func TestAForgottenReadMayEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Tracker
		since := r.Begin()
		outlast(&r)
		r.AwaitOld()
		if got := testkit.PanicOf(func() { r.End(since) }); got != "" || len(r.since) > 0 {
			t.Errorf("the panic is %q, and the open reads are %v, want none", got, r.since)
		}
	})
}

func outlast(r *Tracker) {
	for range outlastedFlushes {
		r.Flushed()
	}
}
