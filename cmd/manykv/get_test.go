package main

import (
	"os"
	"path/filepath"
	"strings"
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
		if err := printValue(p.Terminal, []byte(c.value)); err != nil || stdout.String() != c.want {
			t.Errorf("%q on a terminal %t: got %q, %v, want %q", c.value, c.screen, stdout, err, c.want)
		}
	}
}

func TestBinaryValuesAreEscapedOnlyOnATerminal(t *testing.T) {
	for _, c := range []struct{ value, shown, hint string }{
		{"größe\t🔑\r\nb\n", "größe\t🔑\r\nb\n", ""},
		{"\x89PNG\r\n\x1a\n", `"\x89PNG\r\n\x1a\n"` + "\n", "binary (8 bytes)"},
		{"\x00", `"\x00"` + "\n", "binary (1 byte)"},
		{"caf\xe9", `"caf\xe9"` + "\n", "binary (4 bytes)"},
		{"\x1b[2J", `"\x1b[2J"` + "\n", "binary (4 bytes)"},
		{"\u009b2J", `"\u009b2J"` + "\n", "binary (4 bytes)"},
		{"hidden\rshown", `"hidden\rshown"` + "\n", "binary (12 bytes)"},
		{strings.Repeat("a", 9999) + "\x00", `"` + strings.Repeat("a", 64) + `"...` + "\n", "binary (10000 bytes)"},
	} {
		p, stdout, stderr := newProgram("")
		if err := printValue(p.Terminal, []byte(c.value)); err != nil || stdout.String() != c.value || stderr.Len() > 0 {
			t.Errorf("%.20q to a pipe: got %.20q, %q, %v, want only the value", c.value, stdout, stderr, err)
		}
		stdout.Reset()
		p.Out.Width = 80
		err := printValue(p.Terminal, []byte(c.value))
		if err != nil || stdout.String() != c.shown || !strings.Contains(stderr.String(), c.hint) || c.hint == "" && stderr.Len() > 0 {
			t.Errorf("%.20q to a terminal: got %q, %q, %v, want %q and %q", c.value, stdout, stderr, err, c.shown, c.hint)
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
		hintMisread(p.Err, "k", value)
		if (stderr.Len() > 0) != hint {
			t.Errorf("%q: got %q, want a hint %t", value, stderr, hint)
		}
	}
}

func TestAStringLikeAHashGetsAHint(t *testing.T) {
	for value, hint := range map[string]bool{"*2\r\n$1\r\na\r\n$1\r\nedited\r\n": true, "*2\n$1\na": true, "*2": false, "": false} {
		p, _, stderr := newProgram("")
		hintHash(p.Err, []byte(value))
		if (stderr.Len() > 0) != hint {
			t.Errorf("%q: got %q, want a hint %t", value, stderr, hint)
		}
	}
}
