package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// onHost runs a command with only the i-th node's address and the certificate of the given name, as in its pod.
func (h *handmade) onHost(i int, name, line string) result {
	h.t.Helper()
	file := fmt.Sprintf("host%d.toml", i)
	writeFile(h.t, h.dir, file, fmt.Appendf(nil,
		"listen = %q\nca_file = 'certs/ca.crt'\ncert_file = 'certs/%[2]s.crt'\nkey_file = 'certs/%[2]s.key'\n", h.addrs[i], name))
	host := *h.site
	host.env = []string{"MANYKV_CONFIG=" + file}
	return host.exec("", strings.Fields(line)...)
}

// advice repeats a command on a node's host until it prints a match of the pattern. It returns the first group, and all output.
func (h *handmade) advice(i int, name, line, pattern string) (advised, output string) {
	h.t.Helper()
	testkit.Eventually(h.t, func() string {
		r := h.onHost(i, name, line)
		output = r.stdout + r.stderr
		found := regexp.MustCompile(pattern).FindStringSubmatch(output)
		if found == nil {
			return fmt.Sprintf("%s: got no match of %s in\n%s", line, pattern, output)
		}
		advised = found[1]
		return ""
	})
	return advised, output
}

// mustOnHost runs a command that must succeed.
func (h *handmade) mustOnHost(i int, name, line string) {
	h.t.Helper()
	if r := h.onHost(i, name, line); r.code != 0 {
		h.t.Fatalf("%s: got %+v", line, r)
	}
}

// TestAdviceAfterALostDisk pastes what `status` prints, on the host of the node that has lost its disk.
func TestAdviceAfterALostDisk(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	const spare = 3
	for name, c := range map[string]struct {
		signal os.Signal
		at     int
	}{"stopped, new address": {syscall.SIGTERM, spare}, "killed, new address": {os.Kill, spare}, "same address": {os.Kill, 0}} {
		t.Run(name, func(t *testing.T) {
			h := newHandmade(t, spare+1)
			lost := h.serve(0, "n1", "--bootstrap-expect=3", "--shards=1")
			h.serve(1, "n2", "--bootstrap-expect=3", "--shards=1")
			h.serve(2, "n3", "--bootstrap-expect=3", "--shards=1")
			settle := "status --wait " + testkit.Limit.String()
			h.mustOnHost(1, "n2", settle)
			h.mustOnHost(1, "n2", "set files k precious --create")
			lost.ends(c.signal)
			next, _ := h.advice(1, "n2", "status", `(?s)n1 is unreachable.*?\n    manykv ([^\n]+)`)

			h.serve(c.at, "n1", "--bootstrap-expect=3", "--data-dir=empty").says("another data directory")
			replace, output := h.advice(c.at, "n1", next, `\n    manykv (node replace .*)`)
			if strings.Contains(output, "n1 is unreachable") || strings.Contains(output, "network") || c.at != 0 && strings.Contains(output, h.addrs[0]) {
				t.Errorf("got misleading advice:\n%s", output)
			}
			h.mustOnHost(c.at, "n1", replace)
			h.mustOnHost(c.at, "n1", settle)
			if r := h.onHost(c.at, "n1", "get files k"); r.stdout != "precious" {
				t.Errorf("got %+v, want the value", r)
			}
		})
	}
}

// TestAdviceOfANewNode pastes the command that a new node recommends, on its own host.
func TestAdviceOfANewNode(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	h := newHandmade(t, 2)
	h.serve(0, "n1", "--bootstrap-expect=1", "--shards=1").says("cluster founded")
	h.serve(1, "n2").says("does not know node n2")
	add, _ := h.advice(1, "n2", "status --timeout=2s", "`manykv (node add [^`]+)`")
	h.onHost(1, "n2", "status --wait=2s").mustFail(t, exitcode.Failed, "not a member")
	h.mustOnHost(1, "n2", add)
	h.mustOnHost(1, "n2", "status --wait "+testkit.Limit.String())
}
