package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAComparisonThatFailsNamesItsNode(t *testing.T) {
	dir, addr := t.TempDir(), silence(t)
	for _, args := range [][]string{{"ca", "--cluster", "c"}, {"client", "app", "--addr", addr}} {
		if r := runHere(t, nil, append([]string{"cert", "--dir", dir}, args...)...); r.code != 0 {
			t.Fatalf("got %+v", r)
		}
	}
	p, _, _ := newProgram("")
	p.conn.config = filepath.Join(dir, clientFile)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	o := importOptions{verifyAddr: addr}
	if _, _, err := o.compare(ctx, p.cli, "files", nil); err == nil || !strings.HasPrefix(err.Error(), "verify through "+addr+": ") {
		t.Errorf("got %v, want the address %s", err, addr)
	}
}

func TestSpellingsOfAnAddress(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"127.0.0.1:7400", "127.0.0.1:7400", true},
		{"127.0.0.1:07400", "127.0.0.1:7400", true},
		{"[::1]:7400", "[0:0::1]:7400", true},
		{"127.0.0.1:7400", "127.0.0.1:7401", false},
		{"nonsense", "127.0.0.1:7401", false},
		{"127.0.0.1:7400", "nonsense", false},
	} {
		if got := sameAddr(c.a, c.b); got != c.want {
			t.Errorf("%s and %s: got %t, want %t", c.a, c.b, got, c.want)
		}
	}
}

// killImport kills an import of in.ndjson once it has saved its state. Meanwhile, that file is a pipe
// which has some text and never ends, so the import cannot finish first.
func killImport(t *testing.T, s *site, text, state string) {
	name := filepath.Join(s.dir, "in.ndjson")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}
	pipe, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	imports := s.background("import", "imported", "in.ndjson", "--create", "--resume", state)
	if _, err := pipe.WriteString(text); err != nil {
		t.Fatal(err)
	}
	testkit.Await(t, "the import saves its state", func() bool {
		select {
		case <-imports.exited:
			t.Fatalf("the import ended without a state file:\n%s", imports.out.tail())
		default:
		}
		_, err := os.Stat(state)
		return err == nil
	})
	imports.ends(syscall.SIGKILL)
	if err := errors.Join(pipe.Close(), os.Remove(name)); err != nil {
		t.Fatal(err)
	}
}
