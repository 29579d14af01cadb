// Package realredis starts a real Redis server, so that tests can compare replies.
//
// This package is for manykv's own tests, and is not part of its public API.
package realredis

import (
	"bytes"
	"fmt"
	"net"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
)

// startTime is far longer than redis-server needs, even on a busy machine.
const startTime = 2 * time.Minute

// Start starts Debian's redis-server on a free port of this machine and returns its address. It uses the copy of the
// program in the package redis-tools, because the package redis-server would also start a service. The test is skipped
// if the program is missing. options are further arguments of the server.
func Start(t *testing.T, options ...string) (addr string) {
	t.Helper()
	path, err := exec.LookPath("redis-server")
	if err != nil {
		path, err = exec.LookPath("redis-check-rdb")
	}
	if err != nil {
		t.Skip("redis-server is not installed (Debian: apt-get install redis-tools): nothing to compare with")
	}
	port, err := freeport.Row(1)
	testkit.Must(t, err)
	addr = fmt.Sprintf("127.0.0.1:%d", port)
	cmd := exec.Command(path, "--port", strconv.Itoa(port), "--bind", "127.0.0.1", "--save", "", "--dir", t.TempDir())
	cmd.Args = append(cmd.Args, options...)
	cmd.Args[0] = "redis-server" // the program chooses its role by this name
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	for until := time.Now().Add(startTime); ; time.Sleep(10 * time.Millisecond) {
		c, err := net.Dial("tcp", addr)
		if err == nil {
			testkit.Must(t, c.Close())
			return addr
		}
		if time.Now().After(until) {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // also ends writes to log
			t.Fatalf("redis-server does not answer: %v\n%s", err, log.String())
		}
	}
}
