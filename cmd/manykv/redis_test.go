package main

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// TestClientsOfRedisAreUsers: Redis clients need a secret as soon as there are users.
func TestClientsOfRedisAreUsers(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	port := takePorts(t, 1)
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)), "--redis", strconv.Itoa(port)).says("The cluster is ready.")
	dial := func() func(line string) string { return dialRedis(t, net.JoinHostPort(loopback, strconv.Itoa(port))) }
	expect := func(ask func(string) string, line, want string) {
		t.Helper()
		if got := ask(line); !strings.HasPrefix(got, want) {
			t.Errorf("%s: got %q, want %q", line, got, want)
		}
	}
	early := dial()
	expect(early, "set k v", "+OK")
	s.must("", "user", "add", "client", "--role", "admin", "--bucket", "*")
	secret := strings.TrimSpace(s.must("", "user", "add", "default", "--role", "read", "--bucket", "redis", "--secret"))
	expect(early, "set k w", "-NOAUTH")
	expect(early, "auth wrong", "-WRONGPASS")
	expect(early, "auth "+secret, "+OK")
	expect(early, "exists k", ":1")
	expect(early, "set k w", "-NOPERM user \"default\" lacks role write for bucket \"redis\"")
	s.must("", "user", "set", "default", "--role", "write", "--bucket", "redis")
	expect(early, "set k w", "+OK")
	s.must("", "user", "set", "default", "--secret")
	expect(early, "get k", "-NOPERM")
	expect(dial(), "auth client "+secret, "-WRONGPASS")
}

// dialRedis connects to a Redis port. ask sends a command, and returns the first line of the reply.
func dialRedis(t *testing.T, addr string) (ask func(line string) string) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	answers := bufio.NewReader(c)
	return func(line string) string {
		_ = c.SetDeadline(time.Now().Add(testkit.Limit))
		if _, err := io.WriteString(c, line+"\r\n"); err != nil {
			t.Fatal(err)
		}
		answer, err := answers.ReadString('\n')
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return strings.TrimSpace(answer)
	}
}
