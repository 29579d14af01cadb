package wasi

import (
	"bytes"
	"context"
	"crypto/rand"
	"io"
)

// Reads and writes of a guest's standard streams must end with its context, although the underlying streams may block:
// a terminal, or a pipe without a reader. So each call runs in a goroutine with its own buffer, which is abandoned if
// the context ends first. A guest abandons at most one, because it then stops.

// maxPiece limits the bytes of one call.
const maxPiece = 64 << 10

type stdin struct {
	in *Instance
	r  io.Reader
	// err is the first failure of r. It is final, because wazero drops the bytes of a call that
	// fails, so a guest that tried again would miss them.
	err error
}

func (s *stdin) Read(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	piece := make([]byte, min(len(p), maxPiece))
	n, err := s.in.await(func() (int, error) { return s.r.Read(piece) })
	copy(p, piece[:n])
	if err != io.EOF { //nolint:errorlint // a wrapped io.EOF reports a broken source
		s.err = err
	}
	return n, err
}

type output struct {
	in *Instance
	w  io.Writer // nil: discard
}

func (s output) Write(p []byte) (written int, err error) {
	if err := context.Cause(s.in.running); err != nil {
		return 0, err
	}
	if s.w == nil {
		return len(p), nil
	}
	for err == nil && written < len(p) {
		piece := bytes.Clone(p[written:min(len(p), written+maxPiece)])
		var n int
		n, err = s.in.await(func() (int, error) { return s.w.Write(piece) })
		written += n
		if n < len(piece) && err == nil {
			err = io.ErrShortWrite
		}
	}
	return written, err
}

// await returns the result of do, or the error of the call's context if that ends first.
func (in *Instance) await(do func() (int, error)) (int, error) {
	ended := in.running.Done()
	if ended == nil {
		return do()
	}
	if err := context.Cause(in.running); err != nil {
		return 0, err
	}
	type result struct {
		n     int
		err   error
		panic any
	}
	done := make(chan result, 1)
	go func() {
		var r result
		defer func() {
			r.panic = recover() // the caller panics again, which stops only one guest
			done <- r
		}()
		r.n, r.err = do()
	}()
	select {
	case r := <-done:
		if r.panic != nil {
			panic(r.panic)
		}
		return r.n, r.err
	case <-ended:
		return 0, context.Cause(in.running)
	}
}

// random is the source of a guest's random numbers.
type random struct{ in *Instance }

func (r random) Read(p []byte) (int, error) {
	if err := context.Cause(r.in.running); err != nil {
		return 0, err
	}
	return rand.Read(p[:min(len(p), maxPiece)])
}
