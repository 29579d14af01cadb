package main

import (
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func testExpiry(t *testing.T, s *site) {
	ttlOf := func(args ...string) float64 {
		t.Helper()
		var line struct {
			Value string
			TTL   float64
		}
		if err := json.Unmarshal([]byte(s.must("", args...)), &line); err != nil || line.Value == "" {
			t.Errorf("%v: got %+v, %v", args, line, err)
		}
		return line.TTL
	}
	began := time.Now()
	about := func(got, want float64) bool { return got <= want && got > want-10-time.Since(began).Seconds() }
	s.must("", "set", "sessions", "ann", "token", "--ttl", "30m", "--create")
	if got := ttlOf("get", "sessions", "ann", "--with-ttl"); !about(got, 1800) {
		t.Errorf("got %v s, want almost 1800", got)
	}
	s.must("", "expire", "sessions", "ann", "7200")
	if got := ttlOf("get-many", "sessions", "ann", "--with-ttl"); !about(got, 7200) {
		t.Errorf("got %v s, want almost 7200", got)
	}
	if got := s.must("", "get", "sessions", "ann", "--with-version"); strings.Contains(got, "ttl") {
		t.Errorf("got %s, want no ttl that is not asked for", got)
	}

	s.must("", "set-many", "sessions", "ben=token", "--ttl", "1h")
	s.must("", "set", "sessions", "eve", "token")
	s.must("", "copy", "sessions", "sessions copied", "--create")
	file := filepath.Join(t.TempDir(), "sessions.ndjson")
	s.must("", "export", "sessions copied", file)
	s.must("", "import", "sessions imported", file, "--create", "--verify")
	lines := s.must("ann\nben\neve\n", "get-many", "sessions imported", "-", "--with-ttl")
	s.must(lines, "set-many", "sessions again", "--create")
	for key, want := range map[string]float64{"ann": 7200, "ben": 3600} {
		if got := ttlOf("get", "sessions again", key, "--with-ttl"); !about(got, want) {
			t.Errorf("%s, copied, exported, imported and set again: got %v s, want almost %v", key, got, want)
		}
	}
	if got := ttlOf("get", "sessions again", "eve", "--with-ttl"); got != 0 {
		t.Errorf("a pair that lasts: got %v s", got)
	}
	s.must("", "import", "sessions again", file, "--ttl", "10m")
	if ann, eve := ttlOf("get", "sessions again", "ann", "--with-ttl"), ttlOf("get", "sessions again", "eve", "--with-ttl"); !about(ann, 600) || !about(eve, 600) {
		t.Errorf("after import --ttl 10m: got %v and %v s, want almost 600", ann, eve)
	}

	s.must("", "set", "sessions", "ann", "x", "--ttl", "7d")
	if got, week := ttlOf("get", "sessions", "ann", "--with-ttl"), 7*24*3600.0; got > week+1 || got < week-testkit.Limit.Seconds() {
		t.Errorf("after --ttl 7d: got %v s, want %v", got, week)
	}
	s.must("", "expire", "sessions", "ann", "--never")
	if got := ttlOf("get", "sessions", "ann", "--with-ttl"); got != 0 {
		t.Errorf("after expire --never: got %v s", got)
	}
	s.expect(0, "-2\n", "incr", "sessions", "logins", "-2", "--ttl", "30m")
	s.expect(0, "-1\n", "incr", "sessions", "logins", "--ttl", "7d")
	if got := ttlOf("get", "sessions", "logins", "--with-ttl"); !about(got, 1800) {
		t.Errorf("after incr --ttl 30m and --ttl 7d: got %v s, want almost 1800", got)
	}
	s.must("", "cas", "sessions", "lock", "me", "--absent", "--ttl", "0.5")
	testkit.Await(t, "a lock of half a second expires", func() bool { return s.exec("", "exists", "sessions", "lock").code != 0 })
	gone := `{"key":"a","value":"1","expires":"2020-02-03T04:05:06Z"}` + "\n" + `{"key":"b","value":"2"}`
	if got := s.must(gone, "set-many", "sessions"); got != "set 1 pair in 1 call; 1 other had expired\n" {
		t.Errorf("got %s", got)
	}

	testBadExpiry(s)
}

func testBadExpiry(s *site) {
	t := s.t
	s.run("", "expire", "sessions", "none", "5s").mustFail(t, exitcode.Failed, `key "none" of bucket "sessions": not found`)
	s.run("", "expire", "sessions", "ann").mustFail(t, exitcode.Misused, "want either TTL or --never")
	s.run("", "expire", "sessions", "ann", "0").mustFail(t, exitcode.Misused, "want more than 0 and at most 36500d (100 years)")
	s.run("", "set", "sessions", "ann", "x", "--ttl", "200000d").mustFail(t, exitcode.Misused, "want a duration, such as")
	s.run("", "set", "sessions", "ann", "x", "--ttl", "36501d").mustFail(t, exitcode.Misused, "at most 36500d")
	s.run("", "set", "sessions", "ann", "x", "--ttl", "900000h").mustFail(t, exitcode.Misused, "at most 36500d")

	s.must("", "bucket", "create", "tagged", "--hash-tags")
	s.must("", "bucket", "create", "tagged", "--hash-tags", "--if-missing")
	s.run("", "bucket", "create", "sessions", "--hash-tags", "--if-missing").mustFail(t, exitcode.Failed, "exists without hash tags")
}

// changing is a pair that another client changes between a read and the following write.
type changing struct {
	version uint64
	others  int // how often this happens
	ttl     time.Duration
}

func (c *changing) Items(context.Context, []string) ([]*kv.Item, error) {
	return []*kv.Item{{Version: c.version}}, nil
}

func (c *changing) Change(_ context.Context, changes ...kv.Change) (uint64, error) {
	if c.others > 0 {
		c.others--
		c.version++
	}
	if !changes[0].Check || changes[0].Version != c.version {
		return 0, kv.ErrConflict
	}
	c.ttl = changes[0].TTL
	return c.version + 1, nil
}

func TestAPairThatOthersWriteGetsItsEnd(t *testing.T) {
	c := &changing{version: 7, others: 3}
	if found, err := expire(t.Context(), c, "k", time.Hour); !found || err != nil || c.ttl != time.Hour {
		t.Errorf("got %t, %v and the TTL %v, want that of an hour", found, err, c.ttl)
	}
}
