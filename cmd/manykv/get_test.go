package main

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnATerminalAValueEndsItsLine(t *testing.T) {
	for _, c := range []struct {
		value, want string
		screen      bool
	}{
		{"v", "v", false}, {"v", "v\n", true}, {"v\n", "v\n", true}, {"", "\n", true},
	} {
		p, stdout, _ := newProgram("")
		if c.screen {
			p.Out.Width = 80
		}
		if err := printValue(p.Out, []byte(c.value)); err != nil || stdout.String() != c.want {
			t.Errorf("%q on a terminal %t: got %q, %v, want %q", c.value, c.screen, stdout, err, c.want)
		}
	}
}

func TestOnlyTheNameOfAFileGetsAHint(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for value, hint := range map[string]bool{"@" + file: true, file: false, "@" + file + "x": false, "@" + filepath.Dir(file): false, "@": false, "": false} {
		p, _, stderr := newProgram("")
		if hintMisread(p.Err, "k", value); (stderr.Len() > 0) != hint {
			t.Errorf("%q: got %q, want a hint %t", value, stderr, hint)
		}
	}
}

func TestAStringLikeAHashGetsAHint(t *testing.T) {
	for value, hint := range map[string]bool{"*2\r\n$1\r\na\r\n$1\r\nedited\r\n": true, "*2\n$1\na": true, "*2": false, "": false} {
		p, _, stderr := newProgram("")
		if hintHash(p.Err, []byte(value)); (stderr.Len() > 0) != hint {
			t.Errorf("%q: got %q, want a hint %t", value, stderr, hint)
		}
	}
}
