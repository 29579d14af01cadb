package exitcode

import "fmt"

// Exit codes.
const (
	Failed   = 1
	Misused  = 2 // wrong flags, arguments or settings
	Conflict = 3 // the key has another version
)

// Exit is an error with an exit code.
type Exit struct {
	Err  error // nil: the command has printed everything
	Code int
}

// Error returns the text of the error.
func (e Exit) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit code %d", e.Code)
	}
	return e.Err.Error()
}

// Unwrap returns the error itself.
func (e Exit) Unwrap() error { return e.Err }

// Usage marks err as a usage error.
func Usage(err error) error { return Exit{err, Misused} }

// Usagef returns a usage error.
func Usagef(format string, args ...any) error { return Usage(fmt.Errorf(format, args...)) }

// Hinted is an error with a hint.
type Hinted struct {
	error
	Hint string
}

// Unwrap returns the error itself.
func (h Hinted) Unwrap() error { return h.error }

// Hint adds a hint to err. An empty hint suppresses the default one for this kind of error.
func Hint(err error, text string) error { return Hinted{err, text} }
