package wait

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
)

func TestSilentInputIsInterrupted(t *testing.T) {
	t.Parallel()
	silent, w := io.Pipe()
	defer func() { _ = w.Close() }() // ends the reader
	ctx, stop := context.WithCancelCause(t.Context())
	in := Interruptible(ctx, silent)
	why := errors.New("ctrl-c")
	go stop(why)
	if n, err := in.Read(make([]byte, 1)); n != 0 || !errors.Is(err, why) {
		t.Errorf("got %d bytes, %v, want %v", n, err, why)
	}
	whole := Interruptible(t.Context(), strings.NewReader("all of it"))
	if got, err := io.ReadAll(whole); err != nil || string(got) != "all of it" {
		t.Errorf("got %q, %v", got, err)
	}
}
