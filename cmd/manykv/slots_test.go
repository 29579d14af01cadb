package main

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// slotsOf returns the column SLOTS of a bucket.
func (s *site) slotsOf(bucket string) string {
	for line := range strings.Lines(s.must("", "bucket", "list", "--long")) {
		if cells := strings.Fields(line); cells[0] == bucket {
			return cells[1]
		}
	}
	return "no bucket"
}

// oldDatabase returns a function that gives the pair k=v to a Redis database that is spread without that choice, as those of
// 1.5.0 are. Only a bucket that has been renamed before can take such a name as it is.
func (s *site) oldDatabase() func(name string) {
	cfg, err := client.LoadConfig(filepath.Join(s.dir, defaultDir, clientFile))
	testkit.Must(s.t, err)
	c, _ := filesOf(s.t, cfg)
	return func(name string) {
		s.must("", "set", "first", "k", "v", "--create")
		s.must("", "bucket", "rename", "first", "second")
		testkit.Must(s.t, c.RenameBucket(s.t.Context(), "second", name))
	}
}

func TestEveryWayToMakeARedisDatabase(t *testing.T) {
	testkit.Slow(t)
	s := &site{t: t, dir: t.TempDir()}
	port := takePorts(t, 1)
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)), "--redis", strconv.Itoa(port)).says("The cluster is ready.")
	makeOld := s.oldDatabase()
	writeFile(t, s.dir, "pairs.ndjson", []byte(`{"key":"k","value":"v"}`+"\n"))
	writeFile(t, s.dir, "dump.json", []byte(`{"db":0,"key":"k","ttl":-1,"type":"string","value":"v"}`+"\n"))
	for _, line := range []string{"one --one-slot", "spread --spread", "tagged --hash-tags", "plain", "redis"} {
		s.must("", strings.Fields("bucket create "+line)...)
		s.must("", "set", strings.Fields(line)[0], "k", "v")
	}
	makeOld("redis-2")
	s.must("", "backup", "single.backup")
	follower := s.background("backup", "backups/", "--follow", "--interval", "200ms")
	follower.says("can be restored")
	awaitArchived(t, s)
	follower.ends(syscall.SIGTERM)

	// Each row runs for a missing bucket, and those that replace also for each kind of existing one.
	const served, other = "redis-1", "other"
	type way struct{ name, commands, want string }
	ways := []way{
		{served, "bucket create NAME; set NAME k v", "one"},
		{served, "bucket create NAME --hash-tags --ordered; set NAME k v", "one"},
		{served, "bucket create NAME --spread; set NAME k v", "spread"},
		{other, "bucket create NAME --one-slot; set NAME k v", "one"},
		{served, "set NAME k v --create", "one"},
		{other, "set NAME k v --create", "all"},
		{served, "copy spread NAME --create; bucket set NAME --one-slot", "one"},
		{served, "set NAME k v --create; bucket set NAME --spread", "spread"},
	}
	for _, how := range []string{"--create", "--create --replace"} {
		ways = append(ways,
			way{served, "import NAME pairs.ndjson " + how, "one"},
			way{other, "import NAME pairs.ndjson " + how, "all"},
			way{other, "import NAME dump.json " + how, "one"},
			way{other, fmt.Sprintf("import NAME --from redis://%s:%d %s", loopback, port, how), "one"})
	}
	for _, how := range []string{
		"copy FROM NAME --create",
		"copy FROM next --create; bucket rename next NAME",
		"copy FROM next --create; bucket replace NAME --with next",
		"restore single.backup --bucket FROM --as NAME",
		"restore single.backup --bucket FROM --as NAME --replace",
		"restore backups/ --bucket FROM --as NAME",
	} {
		from := func(bucket string) string { return strings.ReplaceAll(how, "FROM", bucket) }
		ways = append(ways, way{served, from("plain"), "one"}, way{served, from("tagged"), "one"}, way{served, from("spread"), "spread"},
			way{other, from("one"), "one"}, way{other, from("tagged"), "all"})
	}
	for _, w := range ways {
		existing := map[string]string{"": w.want}
		switch {
		case strings.Contains(w.commands, "--replace"):
			existing = map[string]string{"": w.want, "old": w.want, "--spread": "spread", "--one-slot": "one"}
		case strings.Contains(w.commands, "bucket replace") && w.name == served && w.want == "one":
			existing = map[string]string{"": "one", "old": "one", "--spread": "spread", "--one-slot": "one"}
		}
		for before, want := range existing {
			switch before {
			case "":
			case "old":
				makeOld(w.name)
			default:
				s.must("", "bucket", "create", w.name, before)
			}
			for command := range strings.SplitSeq(strings.ReplaceAll(w.commands, "NAME", w.name), ";") {
				s.must("", strings.Fields(command)...)
			}
			if got, value := s.slotsOf(w.name), s.must("", "get", w.name, "k"); got != want || strings.TrimSpace(value) != "v" {
				t.Errorf("%s, with NAME %s and the existing bucket %q: got slots %q and %q, want %q and the value", w.commands, w.name, before, got, value, want)
			}
			s.must("", "bucket", "delete", w.name, "--yes")
		}
	}

	s.run("", "import", "redis-2", "pairs.ndjson").mustSay(t, 0, "warning: ", "bucket set redis-2 --one-slot")
	s.run("", "bucket", "create", "redis-2", "--one-slot", "--if-missing").mustFail(t, exitcode.Failed, "bucket set redis-2 --one-slot")
	s.run("", "restore", "single.backup", "--bucket", "one", "--as", "redis-2", "--existing").mustFail(t, exitcode.Failed, "--one-slot")
	s.must("", "import", "redis-2", "pairs.ndjson", "--replace", "--keep-as", "kept")
	s.must("", "bucket", "replace", "redis-2", "--with", "kept")
	if got := s.slotsOf("redis-2"); got != "all" {
		t.Errorf("after an undo: got slots %q, want the bucket as it was", got)
	}
	for _, command := range []string{"create", "set"} {
		s.run("", "bucket", command, "x", "--one-slot", "--spread").mustFail(t, exitcode.Misused, "either --one-slot or --spread")
	}

	for _, place := range []string{"single.backup", "backups/"} {
		for name := range strings.FieldsSeq(s.must("", "bucket", "list")) {
			s.must("", "bucket", "delete", name, "--yes")
		}
		s.must("", "restore", place)
		s.must("", "restore", place, "--existing")
		for name, want := range map[string]string{"one": "one", "spread": "spread", "tagged": "all", "redis": "one", "redis-2": "one"} {
			if got := s.slotsOf(name); got != want {
				t.Errorf("the restore of %s gives %s the slots %q, want %q", place, name, got, want)
			}
		}
	}
}

// A Redis client notices nothing of a conversion, and keeps its rights.
func TestConvertingADatabaseInUse(t *testing.T) {
	testkit.Slow(t)
	s := &site{t: t, dir: t.TempDir()}
	port := takePorts(t, 1)
	s.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1)), "--redis", strconv.Itoa(port)).says("The cluster is ready.")
	s.oldDatabase()("redis")
	s.must(rowsOf("old", 20_000), "import", "redis", "-")
	s.must("", "user", "add", "client", "--role", "admin", "--bucket", "*")
	secret := s.must("", "user", "add", "default", "--role", "write", "--bucket", "redis", "--secret")
	ask, steps := dialRedis(t, fmt.Sprintf("%s:%d", loopback, port)), 0
	ask("auth " + strings.TrimSpace(secret))
	write := func() {
		steps++
		for _, c := range [][2]string{{"incr n", fmt.Sprint(":", steps)}, {"hincrby h f 1", fmt.Sprint(":", steps)}, {fmt.Sprint("del old", steps), ":1"}} {
			if got := ask(c[0]); got != c[1] {
				t.Fatalf("%s: got %s, want %s", c[0], got, c[1])
			}
		}
	}

	killed := s.background("bucket", "set", "redis", "--one-slot")
	testkit.Await(t, "the copy begins", func() bool { write(); return len(s.unfinishedLoads()) > 0 || s.slotsOf("redis") == "one" })
	_ = killed.cmd.Process.Kill() // it may have finished
	killed.wait()
	for _, flag := range []string{"--one-slot", "--spread"} {
		done := make(chan result, 1)
		go func() { done <- s.run("", "bucket", "set", "redis", flag) }()
		for len(done) == 0 {
			write()
		}
		(<-done).mustSay(t, 0, `bucket "redis" `)
		write()
		s.expect(0, fmt.Sprintln(20_000-steps+3), "count", "redis")
		s.run("", "bucket", "set", "redis", flag).mustSay(t, 0, "already")
	}
}
