package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

func TestWasmPlug(t *testing.T) {
	binary := readInRepository(t, "examples/conformance/draft2.wasm")
	guest, dir := guestFile(t, binary), t.TempDir()
	plugged, link, never := filepath.Join(dir, "app.wasm"), filepath.Join(dir, "link.wasm"), filepath.Join(dir, "never.wasm")
	for range 2 { // a build replaces its output
		if r := runHere(t, nil, "wasm", "plug", guest, "-o", plugged); r.code != 0 {
			t.Fatalf("exit code %d\n%s", r.code, r.stderr)
		}
	}
	testkit.Must(t, os.Link(guest, link))
	runHere(t, nil, "wasm", "plug", guest, "-o", link).mustFail(t, exitcode.Misused, "is the guest itself")
	runHere(t, nil, "wasm", "plug", plugged, "-o", never).mustFail(t, exitcode.Failed, "already contains the adapter")
	runHere(t, nil, "wasm", "plug", guestFile(t, exits), "-o", never).mustFail(t, exitcode.Failed, "this is a core module")
	runHere(t, nil, "wasm", "run", plugged, "--memory").mustFail(t, exitcode.Failed, "'manykv wasm plug GUEST.wasm -o FILE'")
	if got, err := os.ReadFile(guest); err != nil || string(got) != binary {
		t.Errorf("the guest has changed: %v", err)
	}
	if _, err := os.Stat(never); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a refused guest has left a file: %v", err)
	}
}

func TestTheManualsRecipeForSpinWritesItsSource(t *testing.T) {
	recipe := regexp.MustCompile(`source = "(.+)"\nbuild = \{ command = "manykv (.+)" \}`).FindStringSubmatch(readInRepository(t, "docs/wasm.md"))
	if recipe == nil {
		t.Fatal("the manual has no recipe")
	}
	dir := t.TempDir()
	writeFile(t, dir, "guest.wasm", []byte(readInRepository(t, "wasi/testdata/components/spin.wasm")))
	t.Chdir(dir)
	if p, _, stderr := newProgram(""); p.run(t.Context(), strings.Fields(recipe[2])) != 0 {
		t.Fatal(stderr)
	}
	if source, err := os.ReadFile(recipe[1]); !bytes.Contains(source, []byte("MANYKV_URL")) {
		t.Errorf("%s lacks the adapter: %v", recipe[1], err)
	}
}

// projectFiles returns the regular files below dir, by their relative paths.
func projectFiles(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	files := make(map[string][]byte)
	testkit.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
		return err
	}))
	return files
}

// `make test-guests` builds the example in JavaScript, and components for the worlds of both projects.
func TestWasmInit(t *testing.T) {
	for language, want := range map[string]map[string]string{
		"js": {
			"app.js": "examples/visitors-js/app.js", "package.json": "examples/visitors-js/package.json",
			"keyvalue.js": "examples/visitors-js/keyvalue.js", "rolldown.config.js": "examples/visitors-js/rolldown.config.js",
			"wit/deps/http.wit": "examples/visitors-js/wit/deps/http.wit",
		},
		"rust": {
			"Cargo.toml": "cmd/manykv/rustproject/Cargo.toml", "src/lib.rs": "cmd/manykv/rustproject/src/lib.rs",
			"wit/deps/io.wit": "wasi/internal/preview2/wit/io.wit", "wit/deps/keyvalue/batch.wit": "wasi/wit/draft2/batch.wit",
		},
	} {
		dir := filepath.Join(t.TempDir(), "new", "my app")
		r := runHere(t, nil, "wasm", "init", language, dir)
		if r.code != 0 || !strings.Contains(r.stdout, "cd '"+dir+"'\n") {
			t.Fatalf("%s: exit code %d\n%s%s", language, r.code, r.stdout, r.stderr)
		}
		files := projectFiles(t, dir)
		for name, source := range want {
			if string(files[name]) != readInRepository(t, source) {
				t.Errorf("%s: %s differs from %s", language, name, source)
			}
		}
		var all []byte
		for _, content := range files {
			all = append(all, content...)
		}
		for _, m := range regexp.MustCompile(`(?:import|export|use) (wasi:\w+)/`).FindAllSubmatch(all, -1) {
			if !bytes.Contains(all, []byte("package "+string(m[1])+"@")) {
				t.Errorf("%s: the project lacks the WIT of %s", language, m[1])
			}
		}
	}
}

func TestWasmInitPrintsTheStepsOfTheManual(t *testing.T) {
	manual := readInRepository(t, "docs/wasm.md")
	t.Chdir(t.TempDir())
	p, stdout, _ := newProgram("")
	code := p.run(t.Context(), []string{"wasm", "init", "js", "visitors"})
	_, steps, _ := strings.Cut(strings.NewReplacer("\n  ", "\n", "'", "").Replace(stdout.String()), "\n")
	if code != 0 || !strings.Contains(manual, "manykv wasm init js visitors\n"+steps+"```") {
		t.Errorf("got exit code %d, and steps that the manual lacks:\n%s", code, steps)
	}
	p, stdout, _ = newProgram("")
	p.Err.Typed = "bin/manykv"
	p.run(t.Context(), []string{"wasm", "init", "js", "other"})
	if want, _ := filepath.Abs("bin/manykv"); !strings.Contains(stdout.String(), want+"' wasm serve") {
		t.Errorf("got steps that don't find the program after cd:\n%s", stdout)
	}
}

func TestWasmInitOverwritesNothing(t *testing.T) {
	dir := t.TempDir()
	writeFile(t, dir, "package.json", []byte("mine"))
	runHere(t, nil, "wasm", "init", "js", dir).mustFail(t, exitcode.Failed, "package.json exists, so nothing was written")
	if files := projectFiles(t, dir); len(files) != 1 || string(files["package.json"]) != "mine" {
		t.Errorf("the directory has changed: %q", files)
	}
	if r := runHere(t, nil, "wasm", "init", "rust", dir); r.code != 0 {
		t.Errorf("exit code %d beside another file\n%s", r.code, r.stderr)
	}
}

// fetchPage returns the status and body of a page.
func fetchPage(t *testing.T, url string) (int, string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	testkit.Must(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	testkit.Must(t, err)
	return response.StatusCode, string(body)
}

var monitorAddress = regexp.MustCompile(`http=(\S+)`)

func awaitMetrics(t *testing.T, addr string, lines ...string) {
	t.Helper()
	testkit.Eventually(t, func() string {
		_, page := fetchPage(t, "http://"+addr+"/metrics")
		for _, line := range lines {
			if !strings.Contains(page, "\n"+line+"\n") {
				return line
			}
		}
		return ""
	})
}

func TestWasmServeHasMetrics(t *testing.T) {
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	p := s.background("wasm", "serve", inRepository("examples/visitors-rust/visitors.wasm"), "--memory", "--bucket-map", "=b", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	p.says("msg=serving")
	log, _ := p.out.read()
	guest, monitor := regexp.MustCompile(`url=(\S+)/`).FindStringSubmatch(log)[1], monitorAddress.FindStringSubmatch(log)[1]
	for path, want := range map[string]int{"/": 200, "/news": 200, "/metrics": 404, "/healthz": 404, "/readyz": 404} {
		if status, _ := fetchPage(t, guest+path); status != want {
			t.Errorf("the guest's %s has status %d, want %d", path, status, want)
		}
	}
	s.expect(0, "ok\n", "health", "--http", monitor, "--ready")
	awaitMetrics(t, monitor,
		`manykv_wasm_requests_total{code="200"} 2`, `manykv_wasm_requests_total{code="404"} 3`, "manykv_wasm_request_duration_seconds_count 5", "manykv_wasm_requests_in_flight 0",
		`manykv_wasm_store_calls_total{function="batch.get-many"} 2`, `manykv_wasm_store_keys_total{function="batch.get-many"} 6`)
	runHere(t, nil, "wasm", "serve", "g", "--memory", "--listen", "127.0.0.1:0", "--http", monitor).mustFail(t, exitcode.Failed, "--http: listen tcp")
	if code := p.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d after SIGTERM, want 0\n%s", code, p.out.tail())
	}
}

// brokenWriter is the response to a client that has disconnected.
type brokenWriter struct{ http.ResponseWriter }

func (brokenWriter) FlushError() error { return syscall.EPIPE }

func TestGuestMonitor(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var log strings.Builder
	m, err := openGuestMonitor(ctx, "127.0.0.1:0", slog.New(slog.NewTextHandler(&log, nil)))
	testkit.Must(t, err)
	defer m.stop()
	addr := monitorAddress.FindStringSubmatch(log.String())[1]
	expect := func(status int, text string) {
		t.Helper()
		alive, _ := fetchPage(t, "http://"+addr+"/healthz")
		if ready, body := fetchPage(t, "http://"+addr+"/readyz"); alive != http.StatusOK || ready != status || !strings.Contains(body, text) {
			t.Errorf("got %d for /healthz, and %d %q for /readyz, want %d %q", alive, ready, body, status, text)
		}
	}
	expect(http.StatusServiceUnavailable, "starting")
	handler := m.serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		awaitMetrics(t, addr, "manykv_wasm_requests_in_flight 1")
		if err := http.NewResponseController(w).Flush(); !errors.Is(err, syscall.EPIPE) {
			t.Errorf("Flush returned %v, want the connection's error", err)
		}
		panic(http.ErrAbortHandler)
	}))
	expect(http.StatusOK, "ok")
	if testkit.PanicOf(func() { handler.ServeHTTP(brokenWriter{httptest.NewRecorder()}, nil) }) == "" {
		t.Error("the response was not aborted")
	}
	awaitMetrics(t, addr, `manykv_wasm_requests_total{code="aborted"} 1`, "manykv_wasm_requests_in_flight 0")
	stop()
	expect(http.StatusServiceUnavailable, "stopping")
}
