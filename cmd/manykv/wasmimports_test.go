package main

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

// Binary core modules that import more than wasi:keyvalue.
const (
	// logs is a program that logs "a\nb" at the levels trace and critical.
	logs = preamble + "\x01\x0c\x02\x60\x05\x7f\x7f\x7f\x7f\x7f\x00\x60\x00\x00" + "\x02\x1c\x01\x14wasi:logging/logging\x03log\x00\x00" +
		"\x03\x02\x01\x01" + "\x05\x03\x01\x00\x01" + "\x07\x13\x02\x06_start\x00\x01\x06memory\x02\x00" +
		"\x0a\x1c\x01\x1a\x00\x41\x00\x41\x00\x41\x01\x41\x00\x41\x03\x10\x00\x41\x05\x41\x00\x41\x01\x41\x00\x41\x03\x10\x00\x0b" +
		"\x0b\x09\x01\x00\x41\x00\x0b\x03a\nb"
	// needsMore imports "f" and "g" of a:b/c. Its program does nothing, and its function "call" calls "g".
	needsMore = preamble + "\x01\x04\x01\x60\x00\x00" + "\x02\x15\x02\x05a:b/c\x01f\x00\x00\x05a:b/c\x01g\x00\x00" +
		"\x03\x03\x02\x00\x00" + "\x07\x11\x02\x06_start\x00\x02\x04call\x00\x03" + "\x0a\x09\x02\x02\x00\x0b\x04\x00\x10\x01\x0b"
)

func TestWasmLogging(t *testing.T) {
	const trace, critical = `level=TRACE msg=guest context=a message="a\nb"` + "\n", `level=CRITICAL msg=guest context=a message="a\nb"` + "\n"
	file := guestFile(t, logs)
	for flags, want := range map[string]string{"": critical, "--log-level trace": trace + critical} {
		r := runHere(t, nil, append([]string{"wasm", "run", file}, strings.Fields(flags)...)...)
		if got := regexp.MustCompile(`time=\S+ `).ReplaceAllString(r.stderr, ""); r.code != 0 || got != want {
			t.Errorf("%q: exit code %d and %q, want %q", flags, r.code, got, want)
		}
	}
	runHere(t, nil, "wasm", "run", file, "--log-level", "loud").mustFail(t, exitcode.Misused, "want trace, debug, info")
}

func TestWasmUnknownImports(t *testing.T) {
	const flag = "--trap-unknown-imports"
	file := guestFile(t, needsMore)
	r := runHere(t, nil, "wasm", "run", file)
	r.mustFail(t, exitcode.Failed, "unsupported imports: a:b/c;")
	r.mustFail(t, exitcode.Failed, "hint: with "+flag)
	if r := runHere(t, nil, "wasm", "run", file, flag); r.code != 0 {
		t.Errorf("exit code %d: %s", r.code, r.stderr)
	}
	runHere(t, nil, "wasm", "run", file, flag, "--invoke", "call").mustFail(t, exitcode.Failed, `the guest called "g" of "a:b/c"`)

	r = runHere(t, nil, "wasm", "inspect", file)
	if r.code != exitcode.Failed || !regexp.MustCompile(`(?s)a:b/c +2 imports +missing.*hint: with `+flag).MatchString(r.stdout) {
		t.Errorf("exit code %d:\n%s", r.code, r.stdout)
	}
	r = runHere(t, nil, "wasm", "inspect", file, flag)
	if r.code != 0 || !regexp.MustCompile(`a:b/c +2 imports +traps when called`).MatchString(r.stdout) {
		t.Errorf("with the flag: exit code %d:\n%s", r.code, r.stdout)
	}
	var got guestJSON
	err := json.Unmarshal([]byte(runHere(t, nil, "wasm", "inspect", "--json", file).stdout), &got)
	if err != nil || !slices.Equal(got.Missing, []string{"a:b/c"}) || len(got.Imports) != 2 || !strings.Contains(got.Hint, flag) {
		t.Errorf("got %+v, %v", got, err)
	}
	// The flag cannot help a guest that exports nothing.
	if r := runHere(t, nil, "wasm", "inspect", guestFile(t, foreign)); strings.Contains(r.stdout, flag) || !strings.Contains(r.stdout, "it exports no program") {
		t.Errorf("got\n%s", r.stdout)
	}
}

// The flag would only postpone the failure of a guest for WASI 0.3, so no hint names it.
func TestWasmAsyncImports(t *testing.T) {
	// A program that imports a built-in of asynchronous calls.
	const async = preamble + "\x01\x04\x01\x60\x00\x00" + "\x02\x17\x01\x05$root\x0d[task-cancel]\x00\x00" +
		"\x03\x02\x01\x00" + "\x07\x0a\x01\x06_start\x00\x01" + "\x0a\x06\x01\x04\x00\x10\x00\x0b"
	for _, command := range []string{"run", "inspect"} {
		r := runHere(t, nil, "wasm", command, guestFile(t, async))
		if text := r.stdout + r.stderr; r.code != exitcode.Failed || !strings.Contains(text, "uses WASI 0.3") || strings.Contains(text, "hint:") {
			t.Errorf("%s: exit code %d:\n%s", command, r.code, text)
		}
	}
}

func TestGuestConfig(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"a.env": "# comment\nfile=env\nvariable=env\nflag=env\ndb-url=\"${HOST}/x y\"\n", "b.JSON": `{"file": "json", "port": 80}`, "c.properties": "a.b : c\n",
		"broken.env": "a=1\nnonsense\n", "large.env": "a=" + strings.Repeat("x", maxGuestConfigBytes), "d.toml": "a = 1\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	environment := map[string]string{"V": "variable", "EMPTY": "", "SECRET": "not chosen", "BINARY": "\xff"}
	c := guestConfig{files: []string{"a.env", "b.JSON", "c.properties"}, variables: []string{"variable=V", "flag=V", "EMPTY"}, pairs: []string{"flag=a=b"}}
	got, err := c.load(func(name string) (string, bool) {
		value, ok := environment[name]
		return value, ok
	})
	want := map[string]string{"file": "json", "port": "80", "db-url": "${HOST}/x y", "a.b": "c", "variable": "variable", "EMPTY": "", "flag": "a=b"}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
	for flags, says := range map[string]string{
		"--guest-config title":           `"title", want KEY=VALUE`,
		"--guest-config-env UNSET":       `"UNSET" is not set`,
		"--guest-config-env a=":          "want VARIABLE or KEY=VARIABLE",
		"--guest-config-env BINARY":      "not valid UTF-8",
		"--guest-config-file broken.env": "line 2",
		"--guest-config-file large.env":  "larger than 1048576 bytes",
		"--guest-config-file d.toml":     "want a .env, .properties or .json file",
		"--guest-config-file none.env":   "none.env",
	} {
		runHere(t, environment, append([]string{"wasm", "run", "g"}, strings.Fields(flags)...)...).mustFail(t, exitcode.Misused, says)
	}
}

func TestWasmExampleKeepsOtherFiles(t *testing.T) {
	file := guestFile(t, exits)
	runHere(t, nil, "wasm", "example", file).mustFail(t, exitcode.Failed, "choose another name")
	if got, err := os.ReadFile(file); err != nil || string(got) != exits {
		t.Errorf("the file has %d bytes, %v", len(got), err)
	}
}

// The commands for the prebuilt guest in docs/wasm.md work as pasted, and the page quotes their output.
func TestWasmQuickStart(t *testing.T) {
	t.Parallel()
	manual, err := os.ReadFile(inRepository(filepath.Join("docs", "wasm.md")))
	if err != nil {
		t.Fatal(err)
	}
	commands := regexp.MustCompile(`(?m)^manykv ([^#\n]*)`).FindAllStringSubmatch(string(manual), 4)[2:] // the first two need npm
	s := &site{t: t, dir: t.TempDir()}
	for range 2 { // pasting it again does no harm
		s.must("", strings.Fields(commands[0][1])...)
	}
	p := s.background(append(strings.Fields(commands[1][1]), "--listen", "127.0.0.1:0")...)
	p.says("msg=serving")
	text, _ := p.out.read()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, regexp.MustCompile(`http://\S+`).FindString(text)+"news", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Close = true
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	page, err := io.ReadAll(resp.Body)
	_ = resp.Body.Close()
	const heading = "You are visitor 1 of /news"
	if err != nil || !strings.Contains(string(page), "<title>Welcome</title>\n<h1>"+heading) || !strings.Contains(string(manual), heading) {
		t.Errorf("got a page that the manual does not show: %v\n%s", err, page)
	}
	p.says(`message="visitor 1 of /news"`)
	if code := p.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d after SIGTERM, want 0", code)
	}
}

func TestWasmExamplePrintsACommandThatCanBePasted(t *testing.T) {
	p, stdout, _ := newProgram("")
	p.Err.Typed = "bin/manykv"
	code := p.run(t.Context(), []string{"wasm", "example", filepath.Join(t.TempDir(), "guest.wasm")})
	if want := "  bin/manykv wasm serve "; code != 0 || !strings.Contains(stdout.String(), want) {
		t.Errorf("got exit code %d and %q, want %q", code, stdout, want)
	}
}
