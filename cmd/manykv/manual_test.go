package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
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
		dir := t.TempDir()
		source, program := filepath.Join(dir, "main.go"), filepath.Join(dir, "program")
		code := string(block[1])
		if !strings.HasPrefix(code, "package ") {
			code = fmt.Sprintf(excerpt, code)
		}
		if err := os.WriteFile(source, []byte(code), 0o600); err != nil {
			t.Fatal(err)
		}
		build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", program, source)
		build.Dir = repository
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", doc, err, out)
		}
		cmd := exec.CommandContext(t.Context(), program)
		cmd.Dir = s.dir
		if out, err := cmd.CombinedOutput(); err != nil || string(out) != want {
			t.Errorf("%s: got %v and\n%s\nwant\n%s", doc, err, out, want)
		}
	}
}
