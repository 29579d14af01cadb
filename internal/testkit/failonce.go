package testkit

import (
	"errors"
	"io"
)

// ErrInjected is an error that only tests produce.
var ErrInjected = errors.New("injected read error")

// FailOnce returns a reader of data that returns err once, after offset bytes, and then continues.
// With an offset of len(data), the error precedes io.EOF.
func FailOnce(data []byte, offset int, err error) io.Reader {
	return &failOnce{before: data[:offset], err: err, after: data[offset:]}
}

// FailOnceLosing is like FailOnce, but the failed read loses up to lost bytes. A caller that ignores
// the error therefore gets a wrong result.
func FailOnceLosing(data []byte, offset, lost int, err error) io.Reader {
	return &failOnce{before: data[:offset], err: err, after: data[min(offset+lost, len(data)):]}
}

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
