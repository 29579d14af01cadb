package cluster

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"syscall"
	"testing"
)

func TestANodeThatStopsOnAFullDiskSaysHowMuchToFree(t *testing.T) {
	for cause, want := range map[error]bool{syscall.ENOSPC: true, syscall.EIO: false} {
		n := &Node{cfg: Config{Logger: slog.New(slog.DiscardHandler)}, margin: 16 << 20}
		n.ctx, n.stop = context.WithCancelCause(t.Context())
		n.fail(cause)
		if err := n.Err(); !errors.Is(err, cause) || strings.Contains(err.Error(), "free 36MiB") != want {
			t.Errorf("got %v, want %v (with an amount to free: %v)", err, cause, want)
		}
	}
}
