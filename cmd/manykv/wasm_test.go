package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// conformanceGuest returns the file name of a checked-in component.
func conformanceGuest(name string) string { return inRepository("examples/conformance/" + name) }

// Binary core modules, too small to need a compiler.
const (
	preamble = "\x00asm\x01\x00\x00\x00"
	// exits is a program that calls proc_exit(7).
	exits = preamble +
		"\x01\x08\x02\x60\x01\x7f\x00\x60\x00\x00" + // types: (i32) -> (), () -> ()
		"\x02\x24\x01\x16wasi_snapshot_preview1\x09proc_exit\x00\x00" +
		"\x03\x02\x01\x01" + "\x07\x0a\x01\x06_start\x00\x01" +
		"\x0a\x08\x01\x06\x00\x41\x07\x10\x00\x0b"
	// foreign imports "f" of "env".
	foreign = preamble + "\x01\x04\x01\x60\x00\x00" + "\x02\x09\x01\x03env\x01f\x00\x00"
	// makesDir makes the directory "new" in its first one, and exits with the error's number.
	makesDir = preamble +
		"\x01\x0f\x03\x60\x03\x7f\x7f\x7f\x01\x7f\x60\x01\x7f\x00\x60\x00\x00" + // types: (i32, i32, i32) -> i32, (i32) -> (), () -> ()
		"\x02\x53\x02\x16wasi_snapshot_preview1\x15path_create_directory\x00\x00" + "\x16wasi_snapshot_preview1\x09proc_exit\x00\x01" +
		"\x03\x02\x01\x02" + "\x05\x03\x01\x00\x01" + "\x07\x13\x02\x06_start\x00\x02\x06memory\x02\x00" +
		"\x0a\x0e\x01\x0c\x00\x41\x03\x41\x00\x41\x03\x10\x00\x10\x01\x0b" + "\x0b\x09\x01\x00\x41\x00\x0b\x03new"
	// handler exports a function "handle" of wasi:http/incoming-handler@0.2.0, and no program.
	handler = preamble + "\x01\x04\x01\x60\x00\x00" + "\x03\x02\x01\x00" +
		"\x07\x2b\x01\x27wasi:http/incoming-handler@0.2.0#handle\x00\x00" + "\x0a\x04\x01\x02\x00\x0b"
	// loops never ends.
	loops = preamble + "\x01\x04\x01\x60\x00\x00" + "\x03\x02\x01\x00" + "\x07\x0a\x01\x06_start\x00\x00" +
		"\x0a\x09\x01\x07\x00\x03\x40\x0c\x00\x0b\x0b"
)

func guestFile(t *testing.T, binary string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "guest.wasm")
	if err := os.WriteFile(file, []byte(binary), 0o644); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestWasmRun(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for _, name := range []string{"draft.wasm", "draft2.wasm"} {
		file := conformanceGuest(name)
		r := runHere(t, nil, "wasm", "run", file, "--memory", "--bucket-map", "=b", "--bucket-map", "readonly=b",
			"--read-only", "readonly", "--deny", "forbidden", "--invoke", "run", "--stats")
		if r.code != 0 || !regexp.MustCompile(`^\d+ checks passed\n$`).MatchString(r.stdout) {
			t.Errorf("%s: exit code %d, %q\n%s", name, r.code, r.stdout, r.stderr)
		}
		if !regexp.MustCompile(`batch\.get-many +\d+ +\d+`).MatchString(r.stderr) {
			t.Errorf("%s: the statistics lack get-many:\n%s", name, r.stderr)
		}
		r = runHere(t, nil, "wasm", "run", file, "--memory", "--bucket-map", "=b", "--invoke", "hello")
		if r.code != 0 || !strings.Contains(r.stdout, "three") || strings.HasSuffix(r.stdout, "\n\n") {
			t.Errorf("%s hello: exit code %d, %q\n%s", name, r.code, r.stdout, r.stderr)
		}
		runHere(t, nil, "wasm", "run", file, "--memory", "--bucket-map", "=b", "--invoke", "fail").mustFail(t, exitcode.Failed, "as asked")
		// No bucket is mapped: the guest gets an error and reports it.
		r = runHere(t, nil, "wasm", "run", file, "--memory", "--invoke", "run")
		r.mustFail(t, exitcode.Failed, "no-such-store")
		r.mustFail(t, exitcode.Failed, `the guest opened "", which has no bucket: add --bucket-map "=BUCKET"`)
	}
}

func TestWasmRunOfPrograms(t *testing.T) {
	if r := runHere(t, nil, "wasm", "run", guestFile(t, exits), "--memory"); r.code != 7 || r.stderr != "" {
		t.Errorf("exit code %d and %q, want the guest's 7 and nothing", r.code, r.stderr)
	}
	runHere(t, nil, "wasm", "run", guestFile(t, loops), "--memory", "--run-timeout", "50ms").mustFail(t, exitcode.Failed, "it took longer than 50ms")
	runHere(t, nil, "wasm", "run", guestFile(t, foreign), "--memory").mustFail(t, exitcode.Failed, `"f" of "env"`)
	runHere(t, nil, "wasm", "run", guestFile(t, "(module)"), "--memory").mustFail(t, exitcode.Failed, "text format")
	runHere(t, nil, "wasm", "run", guestFile(t, preamble+"\x01"), "--memory").mustFail(t, exitcode.Failed, "not a valid module")
	runHere(t, nil, "wasm", "run", "nowhere.wasm", "--memory").mustFail(t, exitcode.Failed, "no such file")
	runHere(t, nil, "wasm", "run", conformanceGuest("draft2.wasm"), "--memory").mustFail(t, exitcode.Failed, "--invoke")
	runHere(t, nil, "wasm", "run", guestFile(t, handler), "--memory").mustFail(t, exitcode.Failed, "'manykv wasm serve'")
}

func TestWasmDirs(t *testing.T) {
	file, dir := guestFile(t, makesDir), t.TempDir()
	const badDescriptor, readOnly = 8, 69 // errors of WASI preview 1
	for _, c := range []struct {
		args []string
		code int
	}{
		{nil, badDescriptor},
		{[]string{"--dir", dir}, readOnly},
		{[]string{"--writable-dir", dir + "::/data", "--dir", dir}, 0},
	} {
		if r := runHere(t, nil, append([]string{"wasm", "run", file, "--memory"}, c.args...)...); r.code != c.code {
			t.Errorf("%q: exit code %d, want %d\n%s", c.args, r.code, c.code, r.stderr)
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "new")); err != nil || !info.IsDir() {
		t.Errorf("%v, %v", info, err)
	}
}

func TestWasmInspect(t *testing.T) {
	r := runHere(t, nil, "wasm", "inspect", conformanceGuest("draft2.wasm"))
	for _, want := range []string{"kind: component", "0.2.0-draft2", "get-many", "--invoke hello", "func(keys: u32, size: u32)", "can run"} {
		if r.code != 0 || !strings.Contains(r.stdout, want) {
			t.Errorf("exit code %d; the report lacks %q:\n%s%s", r.code, want, r.stdout, r.stderr)
		}
	}
	r = runHere(t, nil, "wasm", "inspect", "--json", guestFile(t, foreign))
	var got guestJSON
	if err := json.Unmarshal([]byte(r.stdout), &got); err != nil || r.code != exitcode.Failed {
		t.Fatalf("exit code %d, %v: %s%s", r.code, err, r.stdout, r.stderr)
	}
	if got.Kind != "core module" || got.Runs || len(got.Imports) != 1 || got.Imports[0].Missing == "" || got.Problem == "" {
		t.Errorf("got %+v", got)
	}
}

// A server with the guest of package cgi's tests, from start to SIGTERM.
func TestWasmServe(t *testing.T) {
	t.Parallel()
	file := inRepository("wasi/web/testdata/application.wasm")
	s := &site{t: t, dir: t.TempDir()}
	p := s.background("wasm", "serve", file, "--memory", "--listen", "127.0.0.1:0")
	p.says("msg=compiling")
	p.says("msg=serving")
	text, _ := p.out.read()
	m := regexp.MustCompile(`url=(http://\S+)`).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("it does not say where it serves:\n%s", text)
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, m[1]+"echo?q=1", strings.NewReader("hello"))
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK || !strings.HasPrefix(string(body), "POST q=1") || !strings.HasSuffix(string(body), "hello") {
		t.Errorf("%d, %q, %v", resp.StatusCode, body, err)
	}
	_ = resp.Body.Close()
	if code := p.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d after SIGTERM, want 0\n%s", code, p.out.tail())
	}
}

// testWasm runs guests with buckets on the cluster. The tests of package wasi check that a
// cluster conforms to the interface.
func testWasm(t *testing.T, s *site) {
	draft, draft2 := conformanceGuest("draft.wasm"), conformanceGuest("draft2.wasm") // running changes the directory
	s.must("", "wasm", "run", draft, "--create", "--bucket-map", "=guest", "--invoke", "hello")
	s.expect(0, "two", "get", "guest", "conformance/hello/b")
	s.must("", "delete", "guest", "conformance/hello/b")
	s.must("", "wasm", "run", draft2, "--bucket-map", "=guest", "--invoke", "hello")
	s.expect(0, "two", "get", "guest", "conformance/hello/b")
	s.expect(0, "access-denied\n", "wasm", "run", draft2, "--bucket-map", "=guest", "--read-only", "", "--invoke", "hello")
	r := s.run("", "wasm", "run", draft2, "--bucket-map", "=nothing", "--invoke", "hello")
	r.mustFail(t, exitcode.Failed, "use --create to create it")
}

// testWasmWatch runs a Go guest that copies each pair that is set: "a" to "copy of a".
func testWasmWatch(t *testing.T, s *site) {
	file := filepath.Join(t.TempDir(), "copies.wasm")
	build := goCommand(t, "build", "-buildmode=c-shared", "-ldflags=-s -w", "-o", file, "./wasi/testdata/goguest")
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if text, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, text)
	}
	s.must("", "set", "copied", "before", "1", "--create")
	w := s.background("wasm", "watch", file, "--bucket-map", "=copied", "--present")
	await := func(key, want string) {
		t.Helper()
		testkit.Eventually(t, func() string {
			if got := s.run("", "get", "copied", key, "--default", "none").stdout; got != want {
				all, _ := w.out.read()
				return fmt.Sprintf("%q is %q, want %q\n%s", key, got, want, all)
			}
			return ""
		})
	}
	await("copy of before", "1")
	s.must("", "set", "copied", "a", "2")
	await("copy of a", "2")
	s.must("", "delete", "copied", "a")
	await("copy of a", "none")
	if code := w.ends(os.Interrupt); code != 0 {
		t.Errorf("interrupted, it ends with code %d, want 0", code)
	}
	if all, _ := w.out.read(); !strings.Contains(all, "hint: continue with --from A") {
		t.Errorf("interrupted, it prints %q, want a token", all)
	}
	s.exec("", "wasm", "watch", conformanceGuest("draft2.wasm"), "--bucket-map", "=copied").mustFail(t, exitcode.Failed, "exports no wasi:keyvalue/watcher")
}
