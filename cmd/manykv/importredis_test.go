package main

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
)

// TestImportFromRedis imports from a node's own port for Redis clients. Keys with any bytes must be stored as in the
// original bucket.
func TestImportFromRedis(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	port := takePorts(t, 1)
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)), "--redis", strconv.Itoa(port)).says("The cluster is ready.")
	from := fmt.Sprintf("redis://%s:%d", loopback, port)
	server, err := resp.ParseURL(from)
	if err != nil {
		t.Fatal(err)
	}
	server.Timeout = testkit.Limit
	c, err := resp.Dial(t.Context(), server, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Do("MSET", "{a}1", "one", "\xff", "bytes"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Do("SET", "session", "token", "EX", "3600"); err != nil {
		t.Fatal(err)
	}
	if got := s.must("", "import", "copied", "--from", from, "--create"); !strings.HasPrefix(got, "imported 3 pairs, ") {
		t.Errorf("got %s, want 3 pairs", got)
	}
	if got, want := sortedLines(s.must("", "keys", "copied")), sortedLines(s.must("", "keys", "redis")); fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got the keys %q, want %q", got, want)
	}
	if got := s.must("", "get", "copied", "session", "--with-ttl"); !strings.Contains(got, `"value":"token"`) || !strings.Contains(got, `"ttl":3`) {
		t.Errorf("got %s, want a pair that lasts almost an hour", got)
	}
	s.must("", "bucket", "create", "copied", "--hash-tags", "--if-missing") // as the port makes its own buckets

	s.must("", "set", "copied", "gone", "1")
	if got := s.must("", "import", "copied", "--from", from, "--replace", "--min-pairs", "3"); !strings.HasSuffix(got, "4 pairs before, 3 pairs after\n") {
		t.Errorf("got %s, want only the keys of Redis", got)
	}

	// A state file that outlives its switch must not turn the next load into a success that does nothing.
	resume := []string{"import", "copied", "--from", from, "--replace", "--resume", "state"}
	s.must("", "bucket", "set", "copied", "--quota", "1KiB")
	s.must("", "set", "redis", "large", strings.Repeat("v", 4096))
	s.run("", resume...).mustSay(t, exitcode.Failed, "quota")
	s.must("", "bucket", "set", "copied", "--quota", "1GiB")
	s.must("", "bucket", "replace", "copied", "--with", s.unfinishedLoads()[0].Bucket)
	s.run("", resume...).mustSay(t, exitcode.Failed, "has already replaced", "remove the state file")

	for _, wrong := range []struct {
		args []string
		says string
	}{
		{[]string{"file", "--from", from}, "want either SOURCE or --from"},
		{nil, "SOURCE is missing"},
		{[]string{"--from", "localhost:6379"}, "want redis://[[user]:password@]host[:port][/database]"},
		{[]string{"--from", "redis://ann@localhost"}, `user "ann" has no password`},
		{[]string{"--from", from, "--verify"}, "--verify is for a SOURCE, not for --from"},
	} {
		s.run("", append([]string{"import", "copied"}, wrong.args...)...).mustFail(t, exitcode.Misused, wrong.says)
	}
}
