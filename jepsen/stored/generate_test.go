//go:build linux

package stored

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/testcluster"
	"github.com/manykv/manykv/jepsen/testbed"
)

var (
	release        = flag.String("release", "", "add the data of this release, such as 1.5.0, to testdata")
	heldFormat     = flag.Int("format", 0, "with -release, hold the cluster at this format version, and make no backups")
	releaseProgram = flag.String("program", "", "with -release, the absolute path of its program (default: build it)")
)

const (
	// journalBytes is the smallest journal, so that little data makes the nodes truncate their logs.
	journalBytes     = 8 << 20
	unansweredPrefix = "unanswered/"
)

// TestGenerate is the generator.
func TestGenerate(t *testing.T) {
	if *release == "" {
		t.Skip("adds a file to testdata: make stored-data")
	}
	g, name := newGenerator(t)
	m := &manifest{Format: g.format, Began: time.Now().UTC()}
	g.form(*heldFormat)
	g.awaitFormat()
	g.createBucket(flushed, mainBucket, 0)
	if g.format >= formatTTLs {
		g.createBucket(flushed, redisBucket, 0, "--hash-tags")
	}
	g.changeCatalogue(flushed)
	g.writePairs(flushed)
	g.flush()

	g.changeNodes()
	first, second := func() { g.changeCatalogue(logged) }, func() { g.writePairs(logged) }
	if *heldFormat == 0 {
		m.Backups = append(m.Backups, g.backUp())
	}
	if *heldFormat == 0 && g.format >= formatReceipts {
		m.Backups = append(m.Backups, g.archive(first, second)...)
	} else {
		first()
		second()
	}
	g.verify()
	g.killDuringWrites()
	m.Killed, m.Disks = g.state, g.readDisks()
	pack(t, name, g.dir, m)
}

// newGenerator checks the flags, and also returns the name of the new file.
func newGenerator(t *testing.T) (g *generator, name string) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	testkit.Must(t, err)
	row := regexp.MustCompile(`(?m)^\| \[` + regexp.QuoteMeta(*release) + `\].*\| (\d+) \|$`).FindSubmatch(changelog)
	at := slices.IndexFunc(testbed.Releases, func(r string) bool { return testbed.ReleaseNumber(r) == *release })
	if row == nil || at < 0 {
		t.Fatalf("release %q, want a number such as 1.5.0 that both CHANGELOG.md and testbed.Releases list", *release)
	}
	newest, _ := strconv.Atoi(string(row[1]))
	if *heldFormat < 0 || *heldFormat >= newest {
		t.Fatalf("format %d, want one below the release's own, %d", *heldFormat, newest)
	}
	name = *release
	if *heldFormat != 0 {
		name += fmt.Sprint("-format", *heldFormat)
	}
	if slices.Contains(storedNames(t), name) {
		t.Fatalf("%s exists already", pathOf(name))
	}
	g = &generator{
		t: t, program: *releaseProgram, format: cmp.Or(*heldFormat, newest), dir: t.TempDir(), scratch: t.TempDir(),
		state: state{Buckets: make(map[string]*bucket), Users: make(map[string]*user)},
	}
	if g.program == "" {
		built, err := testbed.BuildRelease(t.Context(), testbed.Releases[at], t.TempDir(), "", false)
		testkit.Must(t, err)
		g.program = built.Path
	}
	showLogsIfFailed(t, g.scratch)
	return g, name
}

func showLogsIfFailed(t *testing.T, dir string) {
	t.Cleanup(func() {
		if t.Failed() {
			testcluster.ShowLogsIfFailed(t, testcluster.ReadLogs(t, dir)...)
		}
	})
}

// awaitFormat waits until every directory has the format.
func (g *generator) awaitFormat() {
	for i := range nodes {
		g.await(func() error {
			text, err := os.ReadFile(filepath.Join(g.dir, testbed.NodeName(i), "identity.json"))
			testkit.Must(g.t, err)
			var identity struct{ Version int }
			testkit.Must(g.t, json.NewDecoder(bytes.NewReader(text)).Decode(&identity)) // a checksum follows
			if identity.Version != g.format {
				return fmt.Errorf("%s has format %d, want %d", testbed.NodeName(i), identity.Version, g.format)
			}
			return nil
		})
	}
}

// flush overfills the journal, so that the nodes take snapshots and truncate it. A restart then flushes the rest.
func (g *generator) flush() {
	g.createBucket(flushed, "ballast", 0)
	ballast := make(map[string][]byte)
	for i := range 64 {
		ballast[strconv.Itoa(i)] = make([]byte, journalBytes/64)
	}
	for range 2 {
		g.setMany("ballast", 0, ballast)
	}
	g.deleteBucket("ballast")
	for _, node := range g.nodes[:nodes] {
		node.ExpectExit()
		testkit.Must(g.t, node.Signal(syscall.SIGTERM))
	}
	for _, node := range g.nodes[:nodes] {
		testkit.Must(g.t, node.AwaitExit(waitTime))
	}
	g.start()
}

// verify checks that the release agrees with the generator's notes, and records the versions of most kinds of pairs.
func (g *generator) verify() {
	for name, b := range g.Buckets {
		found := make(map[string]bool)
		for line := range strings.Lines(g.run("export", name)) {
			var got struct {
				Key, Value, Type, Expires string
				Binary                    []byte `json:"value_base64"`
			}
			testkit.Must(g.t, json.Unmarshal([]byte(line), &got))
			found[got.Key] = true
			want := b.Pairs[got.Key]
			if want == nil || want.Hash != (got.Type == "hash") || (want.TTL != 0) != (got.Expires != "") ||
				!want.Hash && string(want.Value) != got.Value+string(got.Binary) {
				g.t.Fatalf("bucket %s has a pair that was not written: %.200s", name, line)
			}
		}
		for key, p := range b.Pairs {
			if p != nil && !found[key] {
				g.t.Fatalf("bucket %s lacks %q", name, key)
			}
			if p != nil && !strings.HasPrefix(key, bulkPrefix) {
				var got struct{ Version uint64 }
				testkit.Must(g.t, json.Unmarshal([]byte(g.run("get", name, key, "--with-version")), &got))
				p.Version = got.Version
			}
		}
	}
}

// killDuringWrites freezes two nodes, sends writes that the third can log but not commit, and kills all three.
func (g *generator) killDuringWrites() {
	const writes = 32 // enough to reach every shard
	survivor := g.busiestLeader()

	// A client needs a quorum to get its session, so each begins before the freeze.
	setMany := g.command("set-many", mainBucket, "--addr", address(survivor, nodePort))
	stdin, err := setMany.StdinPipe()
	testkit.Must(g.t, err)
	writer := &testbed.Process{Name: "set-many", Command: func() *exec.Cmd { return setMany }}
	testkit.Must(g.t, writer.Start())
	io.WriteString(stdin, strings.Repeat(`{"key":"filler","value":"fills the first call"}`+"\n", 2500))
	g.Buckets[mainBucket].Pairs["filler"] = &pair{Value: []byte("fills the first call")}
	g.await(func() error {
		_, err := g.try("", "get", mainBucket, "filler")
		return err
	})
	counters := make(map[string]net.Conn)
	for i := 0; i < writes && g.format >= formatTTLs; i++ {
		key := unansweredPrefix + strconv.Itoa(i)
		counters[key] = g.dialRedis(survivor)
		g.redis(counters[key], "INCRBY "+key+" 10")
		g.added(redisBucket, key, 10)
	}

	for i, node := range g.nodes[:nodes] {
		if i != survivor {
			testkit.Must(g.t, node.Signal(syscall.SIGSTOP))
		}
	}
	time.Sleep(50 * time.Millisecond) // until all their threads have stopped
	for key, conn := range counters {
		io.WriteString(conn, "INCR "+key+"\r\n")
		g.Buckets[redisBucket].sent(key, g.Buckets[redisBucket].Pairs[key].plus(1))
	}
	for i := range writes {
		key := unansweredPrefix + strconv.Itoa(i)
		fmt.Fprintf(stdin, `{"key":%q,"value":"perhaps"}`+"\n", key)
		g.Buckets[mainBucket].sent(key, &pair{Value: []byte("perhaps")})
	}
	stdin.Close()
	time.Sleep(time.Second) // readDisks checks that this was enough
	testkit.Must(g.t, testbed.Kill(append(g.nodes[:nodes:nodes], writer)...))
	for _, node := range g.nodes[:nodes] {
		testkit.Must(g.t, node.Deaths())
	}
}

func (b *bucket) sent(key string, result *pair) {
	if b.Unanswered == nil {
		b.Unanswered = make(map[string]*pair)
	}
	b.Unanswered[key] = result
}

// busiestLeader returns the node that leads the most data shards.
func (g *generator) busiestLeader() int {
	var status struct {
		Shards []struct {
			Shard  int
			Leader string
		}
	}
	testkit.Must(g.t, json.Unmarshal([]byte(g.run("status", "--json", "--wait", waitTime.String())), &status))
	leads := make([]int, nodes)
	for _, s := range status.Shards {
		for i := range leads {
			if s.Shard != 0 && s.Leader == testbed.NodeName(i) {
				leads[i]++
			}
		}
	}
	return slices.Index(leads, slices.Max(leads))
}

// readDisks reads the directories, and fails unless they have tables, entries that only the logs have, and unanswered writes.
func (g *generator) readDisks() (disks [nodes]disk) {
	logsWithUnanswered := 0
	for i := range disks {
		var lines []string
		disks[i], lines = readDisk(g.t, g.program, g.dir, i)
		tables := make(map[int]shardHash)
		for _, h := range disks[i].Tables {
			tables[h.Shard] = h
		}
		kinds, unanswered := make(map[string]bool), false
		for at, entry := range disks[i].Log {
			if entry.Index <= tables[entry.Shard].Index {
				continue
			}
			var command struct{ Kind string }
			testkit.Must(g.t, json.Unmarshal([]byte(lines[at]), &command))
			kinds[command.Kind] = true
			unanswered = unanswered || command.Kind == "set" && strings.Contains(lines[at], unansweredPrefix)
		}
		if unanswered {
			logsWithUnanswered++
		}
		g.t.Logf("%s must replay: %s", testbed.NodeName(i), strings.Join(slices.Sorted(maps.Keys(kinds)), " "))
		if tables[1].Rows == 0 || !kinds["set"] || !kinds["delete"] || !kinds["increment"] || !kinds["swap"] {
			g.t.Fatalf("%s has flushed everything or nothing (%+v): try again", testbed.NodeName(i), disks[i].Tables)
		}
	}
	if logsWithUnanswered != 1 {
		g.t.Fatalf("%d logs have the unanswered writes, want 1: try again", logsWithUnanswered)
	}
	return disks
}
