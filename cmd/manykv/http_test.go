package main

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// refusing returns an address that refuses connections until the test ends: the local end
// of a connection, where no one else can listen.
func refusing(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(loopback, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c.LocalAddr().String()
}

// fetch returns the answer to a GET.
func fetch(t *testing.T, url string) (status int, text string) {
	t.Helper()
	status, text, err := get(http.DefaultClient, url)
	if err != nil {
		t.Fatal(err)
	}
	return status, text
}

func get(c *http.Client, url string) (status int, text string, err error) {
	answer, err := c.Get(url)
	if err != nil {
		return 0, "", err
	}
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	return answer.StatusCode, string(b), err
}

func testMetricsAndHealth(t *testing.T, s *site, first int) {
	for i := range 3 {
		addr := fmt.Sprintf("%s:%d", loopback, first+i)
		s.expect(0, "ok\n", "health", "--http", addr, "--timeout", testkit.Limit.String())
		if r := s.runUntil(succeeded, "health", "--http", addr, "--ready"); r.stdout != "ok\n" {
			t.Errorf("n%d: got %+v, want that it is ready", i+1, r)
		}
		shows(t, http.DefaultClient, "http://"+addr+"/metrics",
			`manykv_node_info{cluster="`, fmt.Sprintf(`node="n%d"`, i+1), `manykv_shard_has_leader{shard="0"} 1`,
			`manykv_request_duration_seconds_count{operation="get-many",outcome="ok"}`, "go_goroutines ", "process_resident_memory_bytes ")
		if status, _ := fetch(t, "http://"+addr+"/debug/pprof/"); status != http.StatusNotFound {
			t.Errorf("got status %d for profiles that nobody asked for, want %d", status, http.StatusNotFound)
		}
	}
	s.run("", "health", "--http", refusing(t)).mustFail(t, exitcode.Failed, "connection refused")
	s.run("", "health", "--http", refusing(t)).mustFail(t, exitcode.Failed, "'manykv up --http PORT'")
	s.run("", "health").mustFail(t, exitcode.Misused, "--http or MANYKV_HTTP is missing")
	s.run("", "health").mustFail(t, exitcode.Misused, "'manykv up --http PORT'")
	s.run("", "health", "--http", "here").mustFail(t, exitcode.Misused, `--http "here", want host:port`)
}
