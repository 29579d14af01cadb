package records

import "io"

// source is a reader that repeats its first error.
type source struct {
	r   io.Reader
	err error
}

// Sticky returns a reader that repeats the first error of r instead of reading on. Code that looks
// ahead needs one: r may report an error only once, and may have lost bytes with it.
func Sticky(r io.Reader) io.Reader { return &source{r: r} }

func (s *source) Read(p []byte) (n int, _ error) {
	if s.err == nil {
		n, s.err = s.r.Read(p)
	}
	return n, s.err
}

// isFailure reports whether the error of a read is anything but the regular end of the input.
func isFailure(err error) bool {
	return err != nil && err != io.EOF //nolint:errorlint // a wrapped io.EOF reports a broken source
}
