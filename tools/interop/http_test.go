package interop

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	_ "github.com/oapi-codegen/runtime" // the generated client needs it
)

// TestGeneratedClientOfHTTP makes a client of the OpenAPI document that a node serves, and runs a program
// with it.
func TestGeneratedClientOfHTTP(t *testing.T) {
	c := &cluster{t: t, dir: t.TempDir(), port: freePorts(t, 2)}
	log := c.run(c.manykv("up", "--dir", c.dir, "--nodes", "1", "--port", strconv.Itoa(c.port+1), "--http", strconv.Itoa(c.port)))
	c.awaitReady(log)
	url := "http://" + c.addr(1)
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }

	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url+"/v1/openapi.json", nil)
	must(t, err)
	answer, err := http.DefaultClient.Do(r)
	must(t, err)
	defer answer.Body.Close()
	document, err := io.ReadAll(answer.Body)
	must(t, err)
	must(t, os.WriteFile(file("openapi.json"), document, 0o600))
	source, err := os.ReadFile("testdata/http/main.go")
	must(t, err)
	must(t, os.WriteFile(file("main.go"), source, 0o600))

	run(t, "go", "tool", "oapi-codegen", "-generate", "types,client", "-package", "main", "-o", file("client.gen.go"), file("openapi.json"))
	if got := run(t, "go", "run", file("main.go"), file("client.gen.go"), url); got != "ok\n" {
		t.Errorf("the program prints %q", got)
	}
}

// run returns what a command prints.
func run(t *testing.T, name string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*startTime)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	if err != nil {
		t.Fatal(fmt.Errorf("%s %v: %w\n%s", name, args, err, out))
	}
	return string(out)
}
