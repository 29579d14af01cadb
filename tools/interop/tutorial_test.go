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

// TestRedisTutorial runs the tutorials' programs that use a Redis library or plain HTTP, and compares what they print with
// what the pages say. cmd/manykv and clients/tests test the others.
func TestRedisTutorial(t *testing.T) {
	c := &cluster{t: t, dir: t.TempDir(), port: freePorts(t, 3*nodes)}
	api := c.port + 2*nodes
	c.awaitReady(c.run(c.manykv("up", "--dir", c.dir, "--nodes", strconv.Itoa(nodes), "--port", strconv.Itoa(c.port+nodes),
		"--redis", strconv.Itoa(c.port), "--http", strconv.Itoa(api))))
	for _, program := range []struct {
		language, file string
		command        []string
		ready          func(t *testing.T) bool
		want           string
	}{
		{"python", "prices.py", []string{python}, hasRedisPy, "['101', '1099', None]\nvisits: 1\n"},
		{"javascript", "prices.mjs", []string{"node"}, func(t *testing.T) bool { return installed(t, "redis") }, "[ '101', '1099', null ]\nvisits: 1\n"},
		{"java", "Prices.java", []string{"java"}, func(*testing.T) bool { _, err := exec.LookPath("java"); return err == nil },
			`[{"key":"price:1","value":"101"},` + "\n" + `{"key":"price:999","value":"1099"},` + "\n" + `null]` + "\n\n" + `visits: {"value":1,"value_text":"1"}` + "\n\n"},
	} {
		t.Run(program.language, func(t *testing.T) {
			if !program.ready(t) {
				t.Skip("it is not installed")
			}
			source := strings.ReplaceAll(c.tutorial(t, program.language)[0], "127.0.0.1:9400", "127.0.0.1:"+strconv.Itoa(api))
			cmd := programCommand(t, program.command[0], program.file, source)
			out, err := cmd.CombinedOutput()
			if err != nil || string(out) != program.want {
				t.Errorf("%v, and it printed %q\nwant %q", err, out, program.want)
			}
		})
	}
}

// tutorial returns the tutorial's blocks of code in a language, with the Redis ports of the cluster.
func (c *cluster) tutorial(t *testing.T, language string) (blocks []string) {
	page := "redis-tutorial.md"
	if language == "java" {
		page = "tutorial.md"
	}
	text, err := os.ReadFile("../../docs/" + page)
	must(t, err)
	ports := strings.NewReplacer("6379", strconv.Itoa(c.port), "6380", strconv.Itoa(c.port+1), "6381", strconv.Itoa(c.port+2))
	for _, block := range regexp.MustCompile("(?s)\n```"+language+"\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, ports.Replace(block[1]))
	}
	if blocks == nil {
		t.Fatal("the tutorial has no such program")
	}
	return blocks
}

// programCommand saves a program in a new directory, and returns the command that runs it there.
func programCommand(t *testing.T, interpreter, file, source string) *exec.Cmd {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, file), []byte(source), 0o600))
	modules, err := filepath.Abs(*modules)
	must(t, err)
	must(t, os.Symlink(modules, filepath.Join(dir, "node_modules"))) // where npm would put them
	cmd := exec.CommandContext(t.Context(), interpreter, file)
	cmd.Dir = dir
	return cmd
}
