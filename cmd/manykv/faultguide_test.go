package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func readInRepository(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(inRepository(name))
	testkit.Must(t, err)
	return string(text)
}

// writeModuleWithRedis writes manykv's go.mod and go.sum, plus the go-redis that tools/interop pins.
func writeModuleWithRedis(t *testing.T, path string) {
	t.Helper()
	pinned := regexp.MustCompile(`github.com/redis/go-redis/v9 \S+`).FindString(readInRepository(t, "tools/interop/go.mod"))
	module := readInRepository(t, "go.mod") + "\nrequire " + pinned + "\n"
	sums := readInRepository(t, "go.sum") + readInRepository(t, "tools/interop/go.sum")
	testkit.Must(t, os.WriteFile(path+".mod", []byte(module), 0o600))
	testkit.Must(t, os.WriteFile(path+".sum", []byte(sums), 0o600))
}

// writeFaultGuide writes the programs of docs/faults.md and its further examples into a directory, with their bugs or their fixes.
func writeFaultGuide(t *testing.T, dir string, fixed bool, redisPort string) {
	t.Helper()
	guide := readInRepository(t, "docs/faults.md") + readInRepository(t, "examples/faults/README.md")
	files := make(map[string]string)
	blocks := regexp.MustCompile("(?s)```(go|python|diff)\n(?://|#|---) (\\S+)\n(.*?)```")
	for _, block := range blocks.FindAllStringSubmatch(guide, -1) {
		language, name, text := block[1], block[2], block[3]
		if language != "diff" {
			files[name] = strings.ReplaceAll(text, "6379", redisPort)
		} else if fixed {
			lines := make(map[byte]string)
			for line := range strings.Lines(text) {
				lines[line[0]] += line[1:]
			}
			files[name] = strings.Replace(files[name], lines['-'], lines['+'], 1)
		}
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		testkit.Must(t, os.WriteFile(path, []byte(text), 0o600))
	}
}

// The files are outside the checkout, so they cannot import internal packages. They are built with a copy of its
// go.mod, because a module of their own would compile all of manykv again.
func TestTheFaultGuideInGo(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	testkit.UsesSources(t)
	s := &site{t: t, dir: t.TempDir()}
	in := func(name string) string { return filepath.Join(s.dir, name) }
	runGo := func(env []string, args ...string) (code int, output string) {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir, cmd.Env = inRepository("."), append(os.Environ(), env...)
		p := s.start(cmd)
		<-p.exited // without a time limit, because the build cache may be empty
		output, _ = p.out.read()
		return cmd.ProcessState.ExitCode(), output
	}
	writeModuleWithRedis(t, in("guide"))
	for fixed, wants := range map[bool][]string{
		false: {"bob has 200 cents, want 100", "PASS: TestPartialBatch", "one INCR counted 2 visits (error: <nil>)", "the currency is lost"},
		true:  {"PASS: TestCredit", "PASS: TestPartialBatch", "PASS: TestVisits", "PASS: TestInstall"},
	} {
		writeFaultGuide(t, s.dir, fixed, "")
		wasm := []string{"GOOS=wasip1", "GOARCH=wasm"}
		if code, output := runGo(wasm, "build", "-trimpath", "-o", in("install.wasm"), in("install/main.go")); code != 0 {
			t.Fatal(output)
		}
		_, output := runGo(nil, "test", "-trimpath", "-vet=off", "-v", "-count=1", "-mod=mod", "-modfile="+in("guide.mod"),
			in("shop.go"), in("shop_test.go"), in("stock_test.go"), in("visits_test.go"), in("install_test.go"))
		for _, want := range wants {
			if !strings.Contains(output, want) {
				t.Errorf("fixed: %t: got\n%s\nwant %q", fixed, output, want)
			}
		}
	}
}

func TestTheFaultGuideInPython(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	const python = "/usr/bin/python3"
	if err := exec.CommandContext(t.Context(), python, "-c", "import redis").Run(); err != nil && os.Getenv("CI") == "" {
		t.Skip("needs python3-redis")
	}
	s := &site{t: t, dir: t.TempDir()}
	port := strconv.Itoa(takePorts(t, 3))
	s.upWithFaults("lost-answer", "--redis", port)
	run := func(fixed bool) *process {
		writeFaultGuide(t, s.dir, fixed, port)
		return s.start(exec.Command(python, "-u", filepath.Join(s.dir, "credit.py")))
	}
	run(false).says("AssertionError: wrong balance")
	fixed := run(true)
	survived := regexp.MustCompile(`(?s)may or may not have been applied.*payments are correct`)
	testkit.Eventually(t, func() string {
		if output, _ := fixed.out.read(); !survived.MatchString(output) {
			return "the fixed program has not survived a lost answer:\n" + fixed.out.tail()
		}
		return ""
	})
}
