//go:build unix

package terminal

import (
	"os"

	"golang.org/x/sys/unix"
)

// width returns the number of columns of a terminal; 0 if it is unknown.
func width(f *os.File) int {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0
	}
	return int(size.Col)
}

// redraws reports whether a terminal understands the escape sequences of Progress.
func redraws(*os.File) bool { return true }
