package wait

import (
	"context"
	"io"
	"sync"
)

type interruptible struct {
	from  io.Reader
	start sync.Once // only on the first read: a child process may need the input
	r     *io.PipeReader
	w     *io.PipeWriter
	stop  func() bool
}

// Interruptible returns an input whose reads end with ctx, even while they block. Closing it stops reading ahead.
func Interruptible(ctx context.Context, from io.Reader) io.ReadCloser {
	in := &interruptible{from: from}
	in.r, in.w = io.Pipe()
	in.stop = context.AfterFunc(ctx, func() { _ = in.w.CloseWithError(context.Cause(ctx)) }) // always nil
	return in
}

func (in *interruptible) Read(b []byte) (int, error) {
	in.start.Do(func() {
		go func() { // ends with the input or, after Close, with its next write
			_, err := io.Copy(in.w, in.from)
			_ = in.w.CloseWithError(err) // always nil
		}()
	})
	return in.r.Read(b)
}

// Source returns the underlying input, for a caller that needs random access to a file.
func (in *interruptible) Source() io.Reader { return in.from }

func (in *interruptible) Close() error {
	in.stop()
	return in.r.Close()
}
