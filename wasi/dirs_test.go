package wasi

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// A Go program uses its directories.
func TestGoFiles(t *testing.T) {
	binary := buildGo(t, "./testdata/gofiles")
	top := t.TempDir()
	in := func(name string) string { return filepath.Join(top, name) }
	testkit.Must(t, os.MkdirAll(in("data/sub"), 0o755))
	testkit.Must(t, os.MkdirAll(in("out"), 0o755))
	for name, text := range map[string]string{"data/hello.txt": "hello", "data/sub/inner.txt": "inner", "out/secret": "S"} {
		testkit.Must(t, os.WriteFile(in(name), []byte(text), 0o644))
	}
	testkit.Must(t, os.Symlink("hello.txt", in("data/link")))
	testkit.Must(t, os.Symlink("../out", in("data/out")))

	g := compile(t, openHost(t, Config{}), binary)
	var stdout, stderr bytes.Buffer
	err := g.Run(t.Context(), Process{Stdout: &stdout, Stderr: &stderr, Dirs: []Dir{
		{Host: in("data"), Guest: "/data"}, {Host: in("out"), Guest: "/out/", Writable: true},
	}})
	if err != nil || stdout.String() != "done\n" {
		t.Fatalf("%v\n%s%s", err, &stdout, &stderr)
	}
	if text, err := os.ReadFile(in("out/x/c")); string(text) != "0ab3456x" || err != nil {
		t.Errorf("it left %q, %v", text, err)
	}
	stderr.Reset()
	if err := g.Run(t.Context(), Process{Stderr: &stderr}); err == nil || !strings.Contains(stderr.String(), "/data/hello.txt") {
		t.Errorf("without directories: %v\n%s", err, &stderr)
	}
}

func TestCheckDirs(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	testkit.Must(t, os.Mkdir("data", 0o755))
	testkit.Must(t, os.WriteFile("file", nil, 0o644))
	for _, c := range []struct {
		dirs []Dir
		want string // of the error; "": none
	}{
		{nil, ""},
		{[]Dir{{Host: "data"}, {Host: "."}, {Host: dir}, {Host: "data", Guest: "/also", Writable: true}}, ""},
		{[]Dir{{Host: "data", Guest: "/a..b/"}}, ""},
		{[]Dir{{Host: "none"}}, "open none: no such file or directory"},
		{[]Dir{{}}, "no such file or directory"},
		{[]Dir{{Host: "file"}}, "open file: not a directory"},
		{[]Dir{{Host: "data", Guest: "data"}}, `the guest's path is "data", want an absolute one`},
		{[]Dir{{Host: "data", Guest: "/a/../b"}}, `the guest's path is "/a/../b"`},
		{[]Dir{{Host: "data"}, {Host: dir, Guest: "/data/"}}, `the guest would see both data and ` + dir + ` as "/data"`},
		{[]Dir{{Host: "."}, {Host: "data", Guest: "/"}}, `the guest would see both . and data as "/"`},
	} {
		err := CheckDirs(c.dirs)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%v: %v, want %q", c.dirs, err, c.want)
		}
		if strings.Contains(c.want, "guest") && !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("%v: %v, want %v", c.dirs, err, kv.ErrInvalid)
		}
	}
}
