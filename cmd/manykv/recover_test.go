package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/recovery"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// recoverCommands returns the lines of the manual that call manykv recover.
func recoverCommands(t *testing.T) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(inRepository("docs/troubleshooting.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range regexp.MustCompile(`(?m)^   manykv (recover .*)$`).FindAllSubmatch(text, -1) {
		lines = append(lines, string(found[1]))
	}
	return lines
}

// TestWhenToStartTheOldNodes: a majority of old copies looks like one of the nodes' own directories.
func TestWhenToStartTheOldNodes(t *testing.T) {
	t.Parallel()
	whole := recovery.Shard{From: "n1", Complete: true}
	got := missing(&recovery.Plan{Shards: []recovery.Shard{whole, whole}})
	for _, want := range []string{"copies made after the nodes stopped", "start these nodes again", "NEVER start nodes with older copies"} {
		if !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwithout %q", got, want)
		}
	}
	if got := missing(&recovery.Plan{Shards: []recovery.Shard{whole, {Shard: 1}}}); strings.Contains(got, "start these") || !strings.Contains(got, "NO data of shard 1 can be read.") {
		t.Errorf("got\n%s\nwant that shard 1 is lost, and no advice to start the nodes", got)
	}
	damaged := []recovery.Directory{{Problem: "shard 1 comes from the log"}}
	if got := missing(&recovery.Plan{Directories: damaged, Shards: []recovery.Shard{whole, whole}}); strings.Contains(got, "start these") {
		t.Errorf("got\n%s\nwant no advice to start a node with damaged files", got)
	}
}

func TestAnOutOfDateDirectoryIsNamed(t *testing.T) {
	t.Parallel()
	plan := &recovery.Plan{
		Directories: []recovery.Directory{{Path: "/mnt/n1", OutOfDate: true, Problem: "out of date"}, {Path: "/mnt/n2"}},
		Shards:      []recovery.Shard{{From: "/mnt/n2"}},
	}
	if got := missing(plan); !strings.Contains(got, "OUT OF DATE: /mnt/n1.") || strings.Contains(got, "start these") {
		t.Errorf("got\n%s\nwant a warning about /mnt/n1, and no advice to start the nodes", got)
	}
	if got := lastWrite(plan); !strings.Contains(got, "unknown") {
		t.Errorf("got %q, want that the age is unknown", got)
	}
}

func TestLostShardsAreConfirmedApart(t *testing.T) {
	t.Parallel()
	some := recovery.Shard{From: "n1"}
	whole := &recovery.Plan{Shards: []recovery.Shard{some, some}}
	lost := &recovery.Plan{Shards: []recovery.Shard{some, {Shard: 1}, some, {Shard: 3}}}
	for _, c := range []struct {
		name  string
		plan  *recovery.Plan
		flags recovering
		typed []string
		want  string // in the error; "": confirmed
	}{
		{"nothing lost", whole, recovering{}, []string{"recover"}, ""},
		{"declined", whole, recovering{}, []string{"yes"}, "not confirmed"},
		{"both typed", lost, recovering{}, []string{"1,3", "recover"}, ""},
		{"only the plan typed", lost, recovering{}, []string{"recover", "recover"}, "not confirmed"},
		{"a script", whole, recovering{yes: true}, nil, ""},
		{"a script that does not know", lost, recovering{yes: true}, nil, "--lost-shards 1,3"},
		{"a script that knows less", lost, recovering{yes: true, lost: "1"}, nil, "without a readable replica are: 1,3"},
		{"a script that knows", lost, recovering{yes: true, lost: "1,3"}, nil, ""},
		{"a script that knows too much", whole, recovering{yes: true, lost: "1"}, nil, "are: none"},
	} {
		p, _, _ := newProgram("")
		var lines []io.Reader // a terminal gives one at a time
		for _, line := range c.typed {
			lines = append(lines, strings.NewReader(line+"\n"))
		}
		p.In, p.CanAsk = io.MultiReader(lines...), true
		err := agree(t.Context(), p.Terminal, c.plan, &c.flags)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

// acknowledged is a write with the time when its client knew of it.
type acknowledged struct {
	key string
	at  time.Time
}

// writeUntilLost writes keys one after the other until the cluster has no majority. It closes enough
// after minBatches.
func writeUntilLost(ctx context.Context, b *client.Bucket, minBatches int, enough chan<- struct{}) (written []acknowledged) {
	for i := 0; ; i++ {
		var batch []kv.Pair
		for j := range 20 {
			batch = append(batch, kv.Pair{Key: fmt.Sprintf("%d-%d", i, j), Value: []byte("x")})
		}
		if b.SetMany(ctx, batch) != nil {
			return written
		}
		for _, p := range batch {
			written = append(written, acknowledged{p.Key, time.Now()})
		}
		if i == minBatches {
			close(enough)
		}
	}
}

// TestAKilledClusterIsRecovered kills three nodes under load, one after the other, and recovers the
// cluster from the first, as the manual describes. Every write that was acknowledged before the last
// entry of its shard was written must be there.
func TestAKilledClusterIsRecovered(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	up := s.background("up", "--port", fmt.Sprint(takePorts(t, 3)))
	up.says("The cluster is ready.")
	cfg, err := client.LoadConfig(filepath.Join(s.dir, defaultDir, clientFile))
	if err != nil {
		t.Fatal(err)
	}
	old, b := filesOf(t, cfg)
	m, err := old.Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	chosen := map[string]kv.BucketOptions{"one": {HashTags: true, OneSlot: true}, "redis": {HashTags: true, Spread: true}}
	for name, o := range chosen {
		testkit.Must(t, old.CreateBucketWith(t.Context(), name, o))
	}
	s.must("", "status", "--wait", testkit.Limit.String()) // n1 has the bucket
	_, id := b.ID()

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	enough, written := make(chan struct{}), make(chan []acknowledged, 1)
	go func() { written <- writeUntilLost(ctx, b, 50, enough) }()
	<-enough
	for _, node := range []string{"n1", "n2", "n3"} {
		if err := kill(s.pid(node)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(50 * time.Millisecond) // in which the others continue
	}
	stop()
	up.wait()

	commands := recoverCommands(t)
	if len(commands) != 2 {
		t.Fatalf("got the commands %q in the manual, want 2", commands)
	}
	local := strings.NewReplacer("/mnt/n1 /mnt/n4", filepath.Join(defaultDir, "n1"), "n1.example:7400", cfg.Addrs[0])
	shown := s.must("", strings.Fields(local.Replace(commands[0]))...)
	if !strings.Contains(shown, "1 of 3") || !strings.Contains(shown, "may be missing") {
		t.Errorf("got\n%s\nwant what may be missing", shown)
	}
	build := strings.Fields(local.Replace(commands[1]))
	s.run("", build...).mustFail(t, exitcode.Misused, "--yes is required")
	var plan recovery.Plan
	if err := json.Unmarshal([]byte(s.must("", append(build, "--yes", "--json")...)), &plan); err != nil {
		t.Fatal(err)
	}
	s.run("", append(build, "--yes")...).mustFail(t, exitcode.Failed, "not empty")

	installs(t, s.dir)

	node := s.background("server", "--config", "new/n1.toml")
	if cfg, err = client.LoadConfig(filepath.Join(s.dir, "new", clientFile)); err != nil {
		t.Fatal(err)
	}
	recovered, b := filesOf(t, cfg)
	for name, want := range chosen {
		if got, err := recovered.BucketInfo(t.Context(), name); err != nil || got.BucketOptions != want {
			t.Errorf("%s: got %+v, %v, want %+v", name, got, err, want)
		}
	}
	found := allKeys(t, b)
	due, missing := 0, 0
	for _, w := range <-written {
		if w.at.Before(plan.Shards[m.ShardOfKey(id, w.key)].Last.Written) {
			due++
			if !found[w.key] {
				missing++
			}
		}
	}
	if due == 0 || missing > 0 {
		t.Errorf("%d of %d keys are missing", missing, due)
	}
	if code := node.ends(syscall.SIGTERM); code != 0 {
		t.Errorf("the new node ended with %d", code)
	}
}

func allKeys(t *testing.T, b *client.Bucket) map[string]bool {
	t.Helper()
	found := make(map[string]bool)
	for key, err := range b.Keys(t.Context(), "") {
		if err != nil {
			t.Fatal(err)
		}
		found[key] = true
	}
	return found
}

// installs runs the commands of the manual that copy the new node to its machine, which is a directory
// here. The node must be able to read its keys: it runs as another user, of the group that owns them.
func installs(t *testing.T, dir string) {
	t.Helper()
	text, err := os.ReadFile(inRepository("docs/troubleshooting.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := regexp.MustCompile("(?s)```\n(   rsync -a new/.*?)```").FindSubmatch(text)
	if found == nil {
		t.Fatal("the manual does not say how to copy the new node")
	}
	machine := t.TempDir()
	for _, sub := range []string{"etc/manykv", "var/lib/manykv"} {
		if err := os.MkdirAll(filepath.Join(machine, sub), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	local := strings.NewReplacer("n1:/", machine+"/", " /etc/", " "+machine+"/etc/", " /var/", " "+machine+"/var/").Replace(string(found[1]))
	const commands = `set -e; rsync() { shift; cp -a "$1." "$2"; }; scp() { cp "$@"; }; ssh() { shift; eval "$*"; }; chown() { echo "$@"; }; chgrp() { :; }
`
	run := exec.CommandContext(t.Context(), "sh", "-c", commands+local)
	run.Dir = dir
	out, err := run.CombinedOutput()
	if want := "-R manykv: " + machine + "/var/lib/manykv"; err != nil || !strings.Contains(string(out), want) {
		t.Fatalf("got %v\n%s\nwant a change of owner: %s", err, out, want)
	}
	for _, name := range []string{"node.key", "gossip.key"} {
		info, err := os.Stat(filepath.Join(machine, "etc", "manykv", name))
		if err != nil || info.Mode().Perm() != 0o640 {
			t.Errorf("%s: got %v, %v, want a file that the group can read", name, info, err)
		}
	}
}

// filesOf opens the bucket of the test, and creates it if it does not exist.
func filesOf(t *testing.T, cfg client.Config) (*client.Client, *client.Bucket) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	defer cancel()
	cfg.Timeout = testkit.Limit
	c, err := client.Open(ctx, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	testkit.Eventually(t, func() string {
		if err := c.CreateBucket(ctx, "files"); err != nil && !errors.Is(err, kv.ErrExists) {
			return err.Error() // a new cluster may change its leaders
		}
		return ""
	})
	b, err := c.Bucket(ctx, "files")
	if err != nil {
		t.Fatal(err)
	}
	return c, b
}
