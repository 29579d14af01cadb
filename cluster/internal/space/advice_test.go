package space

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestAFullDiskSaysHowMuchToFree(t *testing.T) {
	for _, used := range []int64{225, 240, 255} {
		d := newTestDisk(t)
		var log strings.Builder
		d.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		d.take(used, 200)
		_, advice, _ := strings.Cut(log.String(), "to_free=")
		var toFree int64
		if _, err := fmt.Sscanf(advice, "%dMiB", &toFree); err != nil {
			t.Fatalf("got %q, want an amount to free: %v", log.String(), err)
		}
		for _, freed := range []int64{toFree - 1, toFree} {
			d.take(used-freed, 200)
			if state := d.Status().State; state.Full() != (freed < toFree) {
				t.Errorf("the disk is %s after freeing %d of the advised %d MiB", state, freed, toFree)
			}
		}
	}
}
