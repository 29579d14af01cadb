package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/backup"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// testBackup backs up and restores the data that earlier tests have left in the cluster.
func testBackup(t *testing.T, s *site) {
	s.must("", "set", "kept", "k", "today's", "--create")
	s.must("", "set", "kept", "soon", "gone", "--ttl", "1h")
	var made struct {
		Path     string
		Pairs    int
		Verified bool
	}
	if err := json.Unmarshal([]byte(s.must("", "backup", "backups/", "--verify", "--json")), &made); err != nil || !made.Verified || made.Pairs < 2 {
		t.Fatalf("got %+v, %v, want a backup that is verified", made, err)
	}
	if out := s.must("", "backup", "one.backup", "--through", "--verify"); !strings.HasPrefix(out, "backed up and verified ") {
		t.Errorf("got %q, want that it was verified", out)
	}
	s.run("", "backup", "one.backup").mustFail(t, exitcode.Failed, "no backup was made: one.backup already exists")
	s.must("", "set", "kept", "k", "tomorrow's")
	s.run("", "restore", "one.backup").mustFail(t, exitcode.Failed, "hint: use --bucket NAME to restore a single bucket")
	s.run("", "restore", "one.backup", "--bucket", "kept").mustFail(t, exitcode.Failed, "hint: use --as NAME to restore it under another name")
	s.run("", "restore", "one.backup", "--bucket", "kebt").mustFail(t, exitcode.Failed, `the backup has no bucket "kebt"`)
	s.must("", "restore", "backups/", "--bucket", "kept", "--as", "yesterday")
	s.expect(0, "today's", "get", "yesterday", "k")
	s.expect(0, "tomorrow's", "get", "kept", "k")
	if ttl := s.must("", "get", "yesterday", "soon", "--with-ttl"); !strings.Contains(ttl, `"ttl":3`) {
		t.Errorf("got %s, want what is left of an hour", ttl)
	}
	s.must("", "set", "kept", "later", "added")
	s.run("", "restore", "backups/", "--bucket", "kept", "--replace", "--at", "10m ago").mustFail(t, exitcode.Failed, "omit --at")
	s.run("", "restore", "backups/", "--bucket", "kept", "--replace").mustSay(t, 0, "3 pairs before, 2 pairs after")
	s.expect(0, "today's", "get", "kept", "k")

	text, err := os.ReadFile(filepath.Join(s.dir, "one.backup"))
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, s.dir, "cut.backup", text[:len(text)/2])
	hardly := bytes.Clone(text)
	for i := len("manykv backup 1\n") + 4; i < int(binary.BigEndian.Uint64(text[len(text)-28:])); i += 40 { // up to the manifest
		hardly[i]++
	}
	writeFile(t, s.dir, "hardly.backup", hardly)
	text[len(text)/3]++
	writeFile(t, s.dir, "changed.backup", text)
	if r := s.run("", "restore", "hardly.backup", "--bucket", "kept", "--as", "half", "--skip-damaged"); r.code != exitcode.Failed || !strings.Contains(r.stderr, "2 pairs are missing, because the backup is damaged") {
		t.Errorf("got %+v, want that pairs are missing", r)
	}
	s.must("", "bucket", "delete", "half", "--yes")
	writeFile(t, s.dir, "pairs.ndjson", []byte(strings.Repeat(`{"key":"k","value":"v"}`+"\n", 9)))
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"backup --verify-only cut.backup", exitcode.Failed, "the backup is damaged: its end is missing: it was cut off or never completed"},
		{"restore cut.backup --bucket kept --as x", exitcode.Failed, "its end is missing"},
		{"backup --verify-only changed.backup", exitcode.Failed, "the backup is damaged"},
		{"restore pairs.ndjson", exitcode.Failed, "this is not a manykv backup"},
		{"restore none/", exitcode.Failed, "none/: no such file or directory"},
		{"backup", exitcode.Misused, "PLACE is missing"},
		{"backup x --rate 1MiB", exitcode.Misused, "want 4 MiB or more"},
		{"backup x --keep 2", exitcode.Misused, "--keep is for a directory: end PLACE with '/'"},
		{"backup gs://b/x", exitcode.Misused, "want a path or s3://BUCKET/NAME"},
		{"restore x --as y", exitcode.Misused, "--as needs --bucket"},
		{"restore x --bucket y --add-users", exitcode.Misused, "--add-users cannot be used with --bucket"},
		{"restore x --replace", exitcode.Misused, "--replace needs --bucket"},
		{"restore x --bucket y --replace --existing", exitcode.Misused, "use either --replace"},
		{"restore x --bucket y --replace --skip-damaged", exitcode.Misused, "cannot be used with --skip-damaged"},
	} {
		s.run("", strings.Fields(c.args)...).mustFail(t, c.code, c.says)
	}
	s.must("", "bucket", "delete", "yesterday", "--yes")
	s.must("", "bucket", "delete", "kept", "--yes")
}

// TestASummaryHasNoSecrets, because the logs of jobs keep it.
func TestASummaryHasNoSecrets(t *testing.T) {
	m := backup.Manifest{Users: []backup.User{{Name: "ann", Digest: []byte("digest of the secret")}}}
	for _, asJSON := range []bool{true, false} {
		var out bytes.Buffer
		p := printsTo(&out)
		p.AsJSON = asJSON
		if err := printBackup(p.Terminal, &backupSummary{Manifest: &m}, "backed up"); err != nil {
			t.Fatal(err)
		}
		if text := out.String(); strings.Contains(text, "igest") || asJSON && !strings.Contains(text, `"ann"`) {
			t.Errorf("got %s, want users without their digests", text)
		}
	}
}

// TestBackupWhileANodeIsKilled kills the node that a shard is being read from, while programs write. The backup must
// have every write that was acknowledged before it began, and be restorable into clusters of other sizes.
func TestBackupWhileANodeIsKilled(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), apart: true}
	s.background("up", "--port", strconv.Itoa(takePorts(t, 3))).says("The cluster is ready.")
	const pairs = 20_000
	s.must(manyPairs(pairs), "import", "files", "-", "--create")

	stop, acked := make(chan struct{}), atomic.Int64{}
	var writer sync.WaitGroup
	defer writer.Wait()
	defer sync.OnceFunc(func() { close(stop) })()
	config, err := client.LoadConfig(filepath.Join(s.dir, defaultDir, clientFile))
	if err != nil {
		t.Fatal(err)
	}
	config.Timeout = testkit.Limit
	c, err := client.Open(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	b, err := c.Bucket(t.Context(), "files")
	if err != nil {
		t.Fatal(err)
	}
	writer.Go(func() {
		for i := int64(1); ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(time.Millisecond): // leaves CPU time to others
			}
			if err := b.Set(t.Context(), fmt.Sprintf("w%d", i), []byte("x")); err == nil {
				acked.Store(i)
			}
		}
	})
	testkit.Await(t, "100 writes are acknowledged", func() bool { return acked.Load() >= 100 })
	before := acked.Load()
	making := s.background("backup", "a.backup", "--rate", "4MiB") // 10 MB take 2 s
	testkit.Await(t, "the backup has begun", func() bool {
		_, err := os.Stat(filepath.Join(s.dir, "a.backup"+transfer.PartSuffix))
		select {
		case <-making.exited: // this test was stalled for longer than that
			return true
		default:
			return err == nil
		}
	})
	if err := kill(s.pid("n1")); err != nil { // the leader
		t.Fatal(err)
	}
	if code := making.wait(); code != 0 {
		t.Fatalf("got exit code %d\n%s", code, making.out.tail())
	}
	making.says("backed up 1 bucket")
	text, _ := making.out.read()
	t.Log(text)

	to := &site{t: t, dir: t.TempDir(), apart: true}
	to.background("up", "--nodes", "1", "--port", strconv.Itoa(takePorts(t, 1))).says("The cluster is ready.")
	to.must("", "restore", filepath.Join(s.dir, "a.backup"))
	var keys strings.Builder
	for i := int64(1); i <= before; i++ {
		fmt.Fprintf(&keys, "w%d\n", i)
	}
	if got := to.must(keys.String(), "get-many", "files", "-"); strings.Contains(got, "null") || int64(strings.Count(got, "\n")) != before {
		t.Errorf("some of the %d pairs are missing that were written before the backup", before)
	}
	if got := to.must(keysOf(pairs), "get-many", "files", "-"); got != manyPairs(pairs) {
		t.Error("the pairs differ from those before the backup")
	}
}

// manyPairs returns pairs of half a KiB, as get-many prints them.
func manyPairs(n int) string {
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, "{\"key\":\"k%d\",\"value\":\"%s\"}\n", i, strings.Repeat(strconv.Itoa(i%10), 500))
	}
	return lines.String()
}

func keysOf(n int) string {
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, "k%d\n", i)
	}
	return lines.String()
}
