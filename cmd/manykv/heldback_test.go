package main

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

// heldWrites is a cluster that fails one call, and then reports how long the writes of the bucket "load" wait.
type heldWrites struct {
	firstErr error
	waiting  float64
}

func (h *heldWrites) Top(_ context.Context, bucket string, _ int) (kv.Top, error) {
	err := h.firstErr
	h.firstErr = nil
	if err != nil || bucket != "load" || h.waiting == 0 {
		return kv.Top{}, err
	}
	return kv.Top{HeldBack: []kv.HeldBack{{Bucket: bucket, Waiting: h.waiting}}}, nil
}

func TestAnImportSaysWhenItIsHeldBack(t *testing.T) {
	for name, c := range map[string]struct {
		cluster heldWrites
		notes   int
	}{
		"held back":       {heldWrites{waiting: 0.8}, 2},
		"after a failure": {heldWrites{kv.ErrUnavailable, 0.8}, 2},
		"hardly":          {heldWrites{waiting: 0.01}, 0},
		"not at all":      {heldWrites{}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var said strings.Builder
			stop := noteHeldBack(t.Context(), &terminal.Terminal{Err: &terminal.Output{Writer: &said}}, &c.cluster, "load")
			time.Sleep(100 * time.Second)
			stop()
			if got := said.String(); strings.Count(got, "\n") != c.notes || strings.Count(got, "wait 80% of the time") != c.notes {
				t.Errorf("%s: got %q, want %d notes", name, got, c.notes)
			}
		})
	}
}
