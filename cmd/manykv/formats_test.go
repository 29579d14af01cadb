package main

import (
	"io"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// TestFilesReachRedisClientsAndTables follows pairs from files into the buckets of Redis databases, and through
// exports.
func TestFilesReachRedisClientsAndTables(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s, port := &site{t: t, dir: t.TempDir()}, strconv.Itoa(takePorts(t, 1))
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)), "--redis", port).says("The cluster is ready.")
	const table = "key,value,ttl,note\na,=1,1000,x\n"
	if r := s.run(table, "import", "redis-5", "-", "--create", "--value-column", "value"); r.code != 0 || r.stderr != "warning: ignoring the columns note\n" {
		t.Errorf("got %+v, want one warning", r)
	}
	s.must("", "export", "redis-5", "a.parquet")
	s.must("", "import", "redis-6", "a.parquet", "--create", "--verify")
	s.must("", "import", "redis-7", "a.parquet", "--create", "--no-expiry")
	s.expect(0, "key,value,expires,manykv_encoding\na,\"\"\"=1\"\"\",,json\n", "export", "redis-7", "--format", "csv")

	c, err := net.Dial("tcp", net.JoinHostPort(loopback, port))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	_ = c.SetDeadline(time.Now().Add(testkit.Limit))
	if _, err := io.WriteString(c, "select 5\r\nget a\r\nselect 6\r\npersist a\r\nquit\r\n"); err != nil {
		t.Fatal(err)
	}
	const want = "+OK\r\n$2\r\n=1\r\n+OK\r\n:1\r\n+OK\r\n"
	if got, err := io.ReadAll(c); string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}

	s.must(`{"db":0,"key":"a","ttl":-1,"type":"string","value":"1"}`, "import", "dumped", "-", "--create")
	s.must("", "bucket", "create", "dumped", "--if-missing", "--hash-tags")
}
