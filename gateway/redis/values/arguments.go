package values

import (
	"bytes"

	"github.com/manykv/manykv/internal/resp"
)

// Errors that several commands return, in Redis's words.
const (
	ErrSyntax     = resp.Error("ERR syntax error")
	ErrNotInteger = resp.Error("ERR value is not an integer or out of range")
	errNoKey      = resp.Error("ERR no such key")
	errTooLong    = resp.Error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
)

// ErrArity returns the error for a wrong number of arguments.
func ErrArity(name string) error {
	return resp.Error("ERR wrong number of arguments for '" + name + "' command")
}

// Lower returns an argument in lower case, in which options are compared.
func Lower(b []byte) string {
	for _, option := range [...]string{"ex", "px", "nx", "xx"} { // pipelines have one in every SET, so they allocate nothing
		if len(b) == len(option) && bytes.EqualFold(b, []byte(option)) {
			return option
		}
	}
	return string(bytes.ToLower(b))
}

// Clip returns as much of an argument as Redis quotes in an error: up to maxBytes, or to the first zero byte.
func Clip(b []byte, maxBytes int) string {
	b = b[:min(len(b), maxBytes)]
	if end := bytes.IndexByte(b, 0); end >= 0 {
		b = b[:end]
	}
	return string(b)
}

// oneIf returns the reply of Redis to a yes-or-no question.
func oneIf(is bool) int64 {
	if is {
		return 1
	}
	return 0
}
