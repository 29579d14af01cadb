package terminal

import (
	"cmp"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/mattn/go-isatty"
)

// Terminal is the input and the outputs of a command. They may be files or pipes.
type Terminal struct {
	In  io.Reader
	Out *Output // results
	Err *Output // everything else

	Attended bool // Err is a terminal: progress is redrawn in place
	CanAsk   bool // In is a terminal, too: questions can be answered
	AsJSON   bool // print results as JSON
}

// Result prints v if AsJSON is set, otherwise the text.
func (t *Terminal) Result(v any, format string, args ...any) error {
	if t.AsJSON {
		return t.Out.JSON(v)
	}
	t.Out.Printf(format, args...)
	return nil
}

// ResultTable prints v if AsJSON is set, otherwise the rows as a table; the first row has the names of the columns.
func (t *Terminal) ResultTable(v any, rows [][]string) error {
	if t.AsJSON {
		return t.Out.JSON(v)
	}
	t.Out.Table(false, rows)
	return nil
}

// Standard returns the terminal of this process.
func Standard() *Terminal {
	attended := isatty.IsTerminal(os.Stderr.Fd()) && redraws(os.Stderr)
	return &Terminal{
		In:       os.Stdin,
		Out:      &Output{Writer: os.Stdout, Width: columns(os.Stdout)},
		Err:      &Output{Writer: os.Stderr, Width: columns(os.Stderr), Typed: typedAs(os.Args[0])},
		Attended: attended,
		CanAsk:   attended && isatty.IsTerminal(os.Stdin.Fd()),
	}
}

// typedAs returns how users can start this program again: as manykv if a shell finds it by that
// name, otherwise as it was started.
func typedAs(started string) string {
	program, err := os.Executable()
	if err != nil || !strings.ContainsRune(started, filepath.Separator) {
		return started
	}
	found, err := exec.LookPath("manykv")
	if err != nil {
		return started
	}
	this, err := os.Stat(program)
	other, otherErr := os.Stat(found)
	if err != nil || otherErr != nil || !os.SameFile(this, other) {
		return started
	}
	return "manykv"
}

// columns returns the width of a terminal; 0 if f is not one.
func columns(f *os.File) int {
	if !isatty.IsTerminal(f.Fd()) {
		return 0
	}
	return cmp.Or(width(f), usualWidth)
}
