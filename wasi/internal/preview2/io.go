package preview2

import (
	"context"
	"errors"
	"io"
	"time"
)

// ioFunctions implements wasi:io.
var ioFunctions = table{
	"wasi:io/error": {
		"[method]error.to-debug-string": (*ioError).Error,
	},
	"wasi:io/poll": {
		"[method]pollable.ready": (*pollable).isReady,
		"[method]pollable.block": func(s *System, p *pollable) error { return s.wait(p) },
		"poll":                   (*System).poll,
	},
	"wasi:io/streams": {
		"[method]input-stream.read":          (*input).read,
		"[method]input-stream.blocking-read": (*input).blockingRead,
		"[method]input-stream.skip":          func(i *input, n uint64) (uint64, error) { return count(i.read(n)) },
		"[method]input-stream.blocking-skip": func(i *input, n uint64) (uint64, error) { return count(i.blockingRead(n)) },
		"[method]input-stream.subscribe":     func(i *input) *pollable { return &pollable{ready: i.ready} },

		"[method]output-stream.check-write":                     (*output).permit,
		"[method]output-stream.write":                           (*output).write,
		"[method]output-stream.blocking-write-and-flush":        (*output).writeAndFlush,
		"[method]output-stream.flush":                           (*output).flush,
		"[method]output-stream.blocking-flush":                  (*output).flush,
		"[method]output-stream.write-zeroes":                    (*output).writeZeroes,
		"[method]output-stream.blocking-write-zeroes-and-flush": (*output).writeZeroesAndFlush,
		"[method]output-stream.subscribe":                       func(*output) *pollable { return &pollable{ready: always} },
		"[method]output-stream.splice":                          func(o *output, i *input, n uint64) (uint64, error) { return o.splice(i.read, n) },
		"[method]output-stream.blocking-splice":                 func(o *output, i *input, n uint64) (uint64, error) { return o.splice(i.blockingRead, n) },
	},
}

// ioError is the resource error: the reason why a stream failed.
type ioError struct{ error }

// isEnd reports whether an error is the regular end of a stream.
func isEnd(err error) bool {
	return err == io.EOF //nolint:errorlint // a wrapped io.EOF reports a broken source
}

// streamFailure returns the stream-error for an error: closed at the end of a stream.
func streamFailure(err error) any {
	if isEnd(err) {
		return variant{Case: 1}
	}
	return variant{Case: 0, Value: &ioError{err}}
}

// pollable is an event that a guest can wait for.
type pollable struct {
	// ready reports whether the event has happened. Whatever triggers it must raise System.woken, unless the event is
	// the time at.
	ready func() bool
	at    time.Time
}

func always() bool { return true }

func (p *pollable) isReady() bool {
	if p.ready != nil {
		return p.ready()
	}
	return !time.Now().Before(p.at)
}

var errNoPollables = errors.New("it polls an empty list, which would take forever")

// poll waits until at least one of the pollables is ready, and returns the indices of all
// that are.
func (s *System) poll(all []*pollable) ([]uint32, error) {
	if len(all) == 0 {
		return nil, errNoPollables
	}
	if err := s.wait(all...); err != nil {
		return nil, err
	}
	var ready []uint32
	for i, p := range all {
		if p.isReady() {
			ready = append(ready, uint32(i))
		}
	}
	return ready, nil
}

// wait waits until one of the pollables is ready. It returns an error if the guest's context ends first.
func (s *System) wait(all ...*pollable) error {
	ctx := s.cfg.Running()
	for {
		var next time.Time // the earliest deadline of the pollables
		for _, p := range all {
			if p.isReady() {
				return nil
			}
			if p.ready == nil && (next.IsZero() || p.at.Before(next)) {
				next = p.at
			}
		}
		if s.written != nil { // others may wait for this output, and the guest for them
			_ = s.written.Flush() // the next write reports an error
		}
		var alarm <-chan time.Time
		if !next.IsZero() {
			alarm = time.After(time.Until(next))
		}
		select {
		case <-s.woken:
		case <-alarm:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
