package testkit

import (
	"errors"
	"fmt"
	"io"
	"iter"
)

// ErrInjected is an error that only tests produce.
var ErrInjected = errors.New("injected read error")

// FailOnceLosing returns a reader of data that returns err once, after offset bytes, and then
// continues. The failed read loses up to lost bytes, so a caller that ignores it gets a wrong result.
func FailOnceLosing(data []byte, offset, lost int, err error) io.Reader {
	return &failOnce{before: data[:offset], err: err, after: data[min(offset+lost, len(data)):]}
}

// Fault is an error that a source returns once, at an offset.
type Fault struct {
	Offset int
	Lost   int // the number of bytes that are lost with the error
	Err    error
}

// Faults yields three faults for each offset in a source of size bytes, including its end: an error
// that loses a byte, and two that end the source early and are easily mistaken for its regular end.
func Faults(size int) iter.Seq[Fault] {
	hungUp := fmt.Errorf("%w: %w", ErrInjected, io.EOF)
	return func(yield func(Fault) bool) {
		for at := range size + 1 {
			for _, f := range []Fault{{at, 1, ErrInjected}, {at, size, io.ErrUnexpectedEOF}, {at, size, hungUp}} {
				if !yield(f) {
					return
				}
			}
		}
	}
}

// Reader returns a reader of data that has the fault.
func (f Fault) Reader(data []byte) io.Reader { return FailOnceLosing(data, f.Offset, f.Lost, f.Err) }

func (f Fault) String() string { return fmt.Sprintf("%q at byte %d", f.Err, f.Offset) }

type failOnce struct {
	before, after []byte
	err           error // nil once it has been returned
}

func (f *failOnce) Read(p []byte) (int, error) {
	if len(f.before) == 0 {
		err := f.err
		f.before, f.after, f.err = f.after, nil, nil
		if err != nil {
			return 0, err
		}
		if len(f.before) == 0 {
			return 0, io.EOF
		}
	}
	n := copy(p, f.before)
	f.before = f.before[n:]
	return n, nil
}
