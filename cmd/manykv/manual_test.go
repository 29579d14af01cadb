package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

var goProgram = regexp.MustCompile("(?s)```go\n(.*?)```")

// excerpt completes the README's example, which shows only the calls that matter.
const excerpt = `package main

import (
	"context"
	"fmt"
	"log"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

func main() {
	ctx := context.Background()
	cfg, err := client.LoadConfig("")
	if err != nil {
		log.Fatal(err)
	}
	c, err := client.Open(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	greetings, err := c.Bucket(ctx, "greetings")
	if err != nil {
		log.Fatal(err)
	}
	%s
	if err != nil {
		log.Fatal(err)
	}
	for _, pair := range found {
		if pair != nil {
			fmt.Printf("%%s: %%s\n", pair.Key, pair.Value)
		}
	}
}
`

// testProgramsOfTheManual builds and runs the programs that the documentation prints.
func testProgramsOfTheManual(t *testing.T, s *site) {
	s.must("", "bucket", "create", "greetings", "--if-missing") // created by the README's commands
	for doc, want := range map[string]string{
		"README.md":         "pt: olá\nit: ciao\n",
		"docs/go-client.md": "b=2\na=1\n",
		"docs/tutorial.md":  "101 1099 <nil>\nvisits: 1\n",
	} {
		text, err := os.ReadFile(inRepository(doc))
		if err != nil {
			t.Fatal(err)
		}
		block := goProgram.FindSubmatch(text)
		if block == nil {
			t.Errorf("%s has no program", doc)
			continue
		}
		code := string(block[1])
		if !strings.HasPrefix(code, "package ") {
			code = fmt.Sprintf(excerpt, code)
		}
		if got := runGo(t, code, s.dir); got != want {
			t.Errorf("%s: got\n%s\nwant\n%s", doc, got, want)
		}
	}
}

// runGo runs the source code of a program in dir, and returns what it prints.
//
// Linking takes most of the time. Unlike `go build`, `go run` keeps the result in the build cache, but finds it again
// only if the source has the same path. So an overlay gives the temporary file a fixed one.
func runGo(t *testing.T, code, dir string) string {
	t.Helper()
	temp := t.TempDir()
	source := inRepository("cmd/manykv/testdata/main.go")
	overlay, err := json.Marshal(map[string]map[string]string{"Replace": {source: filepath.Join(temp, "main.go")}})
	testkit.Must(t, err)
	writeFile(t, temp, "main.go", []byte(code))
	writeFile(t, temp, "overlay.json", overlay)
	cmd := goCommand(t, "run", "-overlay", filepath.Join(temp, "overlay.json"), "-exec", `sh -c 'cd "$RUN_IN" && exec "$0"'`, source)
	cmd.Env = append(os.Environ(), "RUN_IN="+dir)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s\nwith this program:\n%s", err, out, code)
	}
	return string(out)
}

// goCommand returns a command of the Go tool in the repository. It passes on -trimpath if the tests were built with
// that flag, so that it finds their packages in the build cache.
func goCommand(t *testing.T, verb string, args ...string) *exec.Cmd {
	testkit.UsesSources(t)
	info, ok := debug.ReadBuildInfo()
	if ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-trimpath", Value: "true"}) {
		args = append([]string{"-trimpath"}, args...)
	}
	cmd := exec.CommandContext(t.Context(), "go", append([]string{verb}, args...)...)
	cmd.Dir = repository
	return cmd
}
