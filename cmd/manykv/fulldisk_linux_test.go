package main

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// refusalForSpace matches the reason that every protocol gives when the disk is full.
const refusalForSpace = `.*node n1 has \d+ MB free.*`

// TestGatewaysOnAFullDisk: another program fills the disk of a node, whose gateways then refuse only new data.
func TestGatewaysOnAFullDisk(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	if err := syscall.Mount("manykv-test", s.dir, "tmpfs", 0, "size=256m"); err != nil {
		t.Skipf("cannot mount a small file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(s.dir, syscall.MNT_DETACH) }) // or else removing the directory fails
	port := takePorts(t, 3)
	s.background("up", "--nodes=1", fmt.Sprint("--port=", port), fmt.Sprint("--http=", port+1), fmt.Sprint("--redis=", port+2)).says("The cluster is ready.")
	web, redis := expectOfHTTP(t, port+1), expectOfRedis(t, port+2)
	redis("MSET a 1 b 2 c 3 d 4", `\+OK`)
	input := t.TempDir()
	s.must("", "backup", input+"/")

	other := s.occupyAllBut(12 << 20) // a disk of this size is full with less than 16 MiB
	s.awaitStatus("disks are full")

	web("PUT", "keys/a", "9", http.StatusInsufficientStorage, `"code":"no-space"`+refusalForSpace)
	web("GET", "keys/a", "", http.StatusOK, "^1$")
	web("DELETE", "keys/b", "", http.StatusNoContent, "^$")
	web("GET", "keys/b", "", http.StatusNotFound, "")

	const oom = "-OOM " + refusalForSpace
	redis("SET a 9", oom)
	redis("MSET a 9 new 9", oom)
	redis("INCR a", oom)
	redis("MULTI\r\nSET a 9\r\nINCR a\r\nEXEC", `\+OK`, `\+QUEUED`, `\+QUEUED`, oom)
	// In a pipeline, a refusal must not spread to the commands beside it.
	redis("DEL c\r\nSET d 9\r\nDEL d\r\nSET a 9\r\nGET a", ":1", oom, ":1", oom, `\$1`, "1")
	redis("EXISTS b c d new", ":0")

	// Bulk commands wait, and continue when there is room.
	if err := os.WriteFile(filepath.Join(input, "pairs.ndjson"), []byte(`{"key":"imported","value":"1"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	s.run("", "set-many", "redis", "k=v").mustFail(t, exitcode.Failed, "no space")
	s.run(`{"key":"k","value":"v"}`, "set-many", "redis", "--space-wait=1s").mustFail(t, exitcode.Failed, "after waiting 1s for disk space")
	bulk := [][]string{
		{"import", "redis", filepath.Join(input, "pairs.ndjson")},
		{"copy", "redis", "copied", "--create"},
		{"restore", input + "/", "--bucket=redis", "--as=restored"},
	}
	var waiting []*process
	for _, args := range bulk {
		p := s.background(args...)
		p.says("waiting up to 2m0s for disk space")
		waiting = append(waiting, p)
	}

	if err := os.Remove(other); err != nil {
		t.Fatal(err)
	}
	for i, p := range waiting {
		if code := p.wait(); code != 0 {
			t.Errorf("%s ended with %d", bulk[i][0], code)
		}
	}
	redis("GET imported", `\$1`, "1")
	s.must("", "get", "copied", "a")
	s.must("", "get", "restored", "d")
	s.awaitStatus(" ok\n")
	redis("INCR a", ":2")
	web("PUT", "keys/a", "9", http.StatusNoContent, "^$")
}

// occupyAllBut creates a file that leaves so many bytes free on the site's file system.
func (s *site) occupyAllBut(free int64) (file string) {
	s.t.Helper()
	f, err := os.Create(filepath.Join(s.dir, "other"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer f.Close()
	var fs syscall.Statfs_t
	if err = syscall.Statfs(s.dir, &fs); err == nil {
		err = syscall.Fallocate(int(f.Fd()), 0, 0, int64(fs.Bavail*uint64(fs.Bsize))-free)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	return f.Name()
}

// awaitStatus waits until `manykv status` prints a text.
func (s *site) awaitStatus(text string) {
	s.t.Helper()
	s.runUntil(func(r result) bool { return strings.Contains(r.stdout+r.stderr, text) }, "status")
}

// expectOfHTTP returns a function that sends a request for the bucket of Redis clients. The response's body must
// match a regular expression.
func expectOfHTTP(t *testing.T, port int) func(method, path, body string, status int, want string) {
	return func(method, path, body string, status int, want string) {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), method, fmt.Sprintf("http://%s:%d/v1/buckets/redis/%s", loopback, port, path), strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		answer, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		got, err := io.ReadAll(answer.Body)
		if err != nil || answer.StatusCode != status || !regexp.MustCompile(want).Match(got) {
			t.Errorf("%s %s: got %s %s (%v), want %d %s", method, path, answer.Status, got, err, status, want)
		}
	}
}

// expectOfRedis returns a function that sends commands on one connection. Each line of the replies must match a
// regular expression as a whole.
func expectOfRedis(t *testing.T, port int) func(commands string, lines ...string) {
	c, err := net.Dial("tcp", net.JoinHostPort(loopback, strconv.Itoa(port)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	replies := bufio.NewReader(c)
	return func(commands string, lines ...string) {
		t.Helper()
		_ = c.SetDeadline(time.Now().Add(testkit.Limit))
		if _, err := io.WriteString(c, commands+"\r\n"); err != nil {
			t.Fatal(err)
		}
		for i, want := range lines {
			if got, err := replies.ReadString('\n'); err != nil || !regexp.MustCompile("^"+want+"\r\n$").MatchString(got) {
				t.Fatalf("%q: line %d is %q (%v), want %s", commands, i+1, got, err, want)
			}
		}
	}
}
