package terminal

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"
	"sync"
)

// Output is where a command prints: standard output, standard error or, in tests, a buffer.
type Output struct {
	Writer io.Writer
	Width  int    // the terminal's width; 0: not a terminal
	Typed  string // how users start this program; "": manykv
	// ClusterFlags are the flags that have selected the cluster, each after a space, for commands that users paste.
	ClusterFlags string

	mu  sync.Mutex // one line at a time: progress is printed concurrently
	err error      // guarded by mu
}

// Write prints bytes unchanged.
func (o *Output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.Writer.Write(b)
	if o.err == nil {
		o.err = err
	}
	return n, err
}

// Failure returns the first error.
func (o *Output) Failure() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.err
}

// Printf prints text. In quoted commands, such as 'manykv up', it replaces manykv by what the user typed to start it.
func (o *Output) Printf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if o.Typed != "" {
		text = strings.ReplaceAll(text, "'manykv ", "'"+o.Typed+" ")
	}
	_, _ = io.WriteString(o, text) // Failure returns the error
}

// Command returns how users start this program.
func (o *Output) Command() string { return cmp.Or(o.Typed, "manykv") }

// Pasteable returns a command that begins with "manykv" as the user must type it to reach the same cluster.
func (o *Output) Pasteable(command string) string {
	args := strings.TrimPrefix(command, "manykv")
	if strings.Contains(args, " -- ") { // no flag may follow
		return o.Command() + o.ClusterFlags + args
	}
	return o.Command() + args + o.ClusterFlags
}

// Buffered returns an output whose text is printed by flush.
func (o *Output) Buffered() (out *Output, flush func() error) {
	b := bufio.NewWriter(o)
	return &Output{Writer: b}, b.Flush
}

// JSON prints v as one line. A list without elements is [], not null.
func (o *Output) JSON(v any) error {
	if list := reflect.ValueOf(v); list.Kind() == reflect.Slice && list.IsNil() {
		v = []any{}
	}
	e := json.NewEncoder(o)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// Count formats a number with its noun.
func Count[N int | int64 | uint64](n N, one, many string) string {
	if n == 1 {
		many = one
	}
	return fmt.Sprintf("%d %s", n, many)
}
