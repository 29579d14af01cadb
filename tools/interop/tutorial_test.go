package interop

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// TestRedisTutorial runs the programs of docs/tutorial.md that are not in Go, and compares what they print with
// what it says. cmd/manykv tests the one in Go.
func TestRedisTutorial(t *testing.T) {
	c := &cluster{t: t, dir: t.TempDir(), port: freePorts(t, 3*nodes)}
	api := c.port + 2*nodes
	c.awaitReady(c.run(c.manykv("up", "--dir", c.dir, "--nodes", strconv.Itoa(nodes), "--port", strconv.Itoa(c.port+nodes),
		"--redis", strconv.Itoa(c.port), "--http", strconv.Itoa(api))))
	text, err := os.ReadFile("../../docs/tutorial.md")
	must(t, err)
	ports := strings.NewReplacer("127.0.0.1:6379", c.addr(1), "port=6379", "port="+strconv.Itoa(c.port), "127.0.0.1:9400", "127.0.0.1:"+strconv.Itoa(api))
	for _, program := range []struct {
		language, file string
		command        []string
		ready          func(t *testing.T) bool
		want           string
	}{
		{"python", "prices.py", []string{python}, hasRedisPy, "['101', '1099', None]\nvisits: 1\n"},
		{"javascript", "prices.mjs", []string{"node"}, func(t *testing.T) bool { return installed(t, "redis") }, "[ '101', '1099', null ]\nvisits: 1\n"},
		{"java", "Prices.java", []string{"java"}, func(*testing.T) bool { _, err := exec.LookPath("java"); return err == nil },
			`[{"key":"price:1","value":"101"},` + "\n" + `{"key":"price:999","value":"1099"},` + "\n" + `null]` + "\n\n" + `visits: {"value":1}` + "\n\n"},
	} {
		t.Run(program.language, func(t *testing.T) {
			if !program.ready(t) {
				t.Skip("it is not installed")
			}
			source := regexp.MustCompile("(?s)\n```" + program.language + "\n(.*?)```").FindSubmatch(text)
			if source == nil {
				t.Fatal("the tutorial has no such program")
			}
			dir := t.TempDir()
			must(t, os.WriteFile(filepath.Join(dir, program.file), []byte(ports.Replace(string(source[1]))), 0o600))
			modules, err := filepath.Abs(*modules)
			must(t, err)
			must(t, os.Symlink(modules, filepath.Join(dir, "node_modules"))) // where npm would put them
			cmd := exec.CommandContext(t.Context(), program.command[0], program.file)
			cmd.Dir = dir
			out, err := cmd.CombinedOutput()
			if err != nil || string(out) != program.want {
				t.Errorf("%v, and it printed %q\nwant %q", err, out, program.want)
			}
		})
	}
}
