package wasi

import (
	"bytes"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// rustDir has components built with rustc for wasm32-wasip2, each with its output on wasmtime; `make test-wasm`
// downloads them.
var rustDir = flag.String("rust", "", "folder of Rust's components")

// What the programs are given; the others need nothing.
var rustInputs = map[string]struct {
	args, env []string
	files     map[string]string
	fails     bool
}{
	"f03_args":  {args: []string{"10", "20", "hello", "5"}},
	"f04_env":   {env: []string{"WAZY_NAME=wazy", "WAZY_COUNT=42", "PATH_LIKE=/usr/bin"}},
	"f09_exit":  {fails: true},
	"f18_panic": {fails: true},
	"f22_grep":  {args: []string{"error"}},

	"f29_readdir":   {files: map[string]string{"a.txt": "A", "b.txt": "BB", "sub/inner.txt": "inner"}},
	"f30_filetypes": {files: map[string]string{"a.txt": "A", "b.txt": "BB", "sub/inner.txt": "inner"}},
	"f31_seek":      {files: map[string]string{"data.txt": "0123456789ABCDEFGHIJ world hello"}},
	"f32_nested":    {files: map[string]string{"a/b.txt": "b content", "a/c.txt": "c content", "d.txt": "d content"}},
	"f35_remove":    {files: map[string]string{"gone.txt": "x"}},
}

// Rust programs print the same as on wasmtime.
func TestRustPrograms(t *testing.T) {
	if *rustDir == "" {
		t.Skip("-rust is not set")
	}
	files, err := filepath.Glob(filepath.Join(*rustDir, "conformance", "*.component.wasm"))
	testkit.Must(t, err)
	if len(files) < 35 {
		t.Fatalf("%d components in %s, want at least 35", len(files), *rustDir)
	}
	h := openHost(t, Config{})
	for _, file := range files {
		base := strings.TrimSuffix(file, ".component.wasm")
		t.Run(filepath.Base(base), func(t *testing.T) {
			binary, err := os.ReadFile(file)
			testkit.Must(t, err)
			want, err := os.ReadFile(base + ".stdout.golden")
			testkit.Must(t, err)
			var input []byte
			dir := t.TempDir()
			inputs, err := filepath.Glob(base + ".input.*")
			testkit.Must(t, err)
			for _, path := range inputs {
				b, err := os.ReadFile(path)
				testkit.Must(t, err)
				if name := strings.TrimPrefix(path, base+".input."); name == "stdin.data" {
					input = b
				} else {
					testkit.Must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
				}
			}
			with := rustInputs[filepath.Base(base)]
			for name, text := range with.files {
				testkit.Must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
				testkit.Must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
			}
			var stdout, stderr bytes.Buffer
			err = compile(t, h, binary).Run(t.Context(), Process{
				Args: append([]string{"program"}, with.args...), Env: with.env,
				Dirs:  []Dir{{Host: dir, Guest: "/", Writable: true}},
				Stdin: bytes.NewReader(input), Stdout: &stdout, Stderr: &stderr,
			})
			if (err != nil) != with.fails {
				t.Errorf("%v\n%s", err, &stderr)
			}
			if got := stdout.String(); got != string(want) {
				t.Errorf("printed\n%.2000s\nwant\n%.2000s", got, want)
			}
		})
	}
}

// Go imports fd_write twice, and tools name the second one "fd_write [v2]".
func TestGoComponent(t *testing.T) {
	if *rustDir == "" {
		t.Skip("-rust is not set")
	}
	binary, err := os.ReadFile(filepath.Join(*rustDir, "real_gowrite.component.wasm"))
	testkit.Must(t, err)
	var stdout bytes.Buffer
	testkit.Must(t, compile(t, openHost(t, Config{}), binary).Run(t.Context(), Process{Stdout: &stdout, Dirs: []Dir{{Host: t.TempDir(), Guest: "/", Writable: true}}}))
	if want := "size=1 ok\nsize=8 ok\nsize=4096 ok\nsize=70000 ok\n"; stdout.String() != want {
		t.Errorf("%q, want %q", &stdout, want)
	}
}
