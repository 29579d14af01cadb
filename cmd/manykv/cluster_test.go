package main

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/server"
	"github.com/manykv/manykv/internal/status"
	"github.com/manykv/manykv/internal/transfer"
	"github.com/manykv/manykv/kv"
)

// TestALocalCluster uses a cluster in the order in which a new user would.
func TestALocalCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	monitor := takePorts(t, 3)
	up := s.background("up", "--port", strconv.Itoa(takePorts(t, 3)), "--http", strconv.Itoa(monitor))
	up.says("The cluster is ready. Press Ctrl-C to stop it.")
	for _, c := range []struct {
		name string
		run  func(t *testing.T, s *site)
	}{
		{"one key", testOneKey},
		{"many keys", testManyKeys},
		{"numbers and versions", testNumbersAndVersions},
		{"listing and deleting", testListingAndDeleting},
		{"prefixes", testPrefixes},
		{"ranges", testRanges},
		{"expiry", testExpiry},
		{"events", testWatchEvents},
		{"programs of the manual", testProgramsOfTheManual},
		{"export and import", testExportAndImport},
		{"bad input", testBadInput},
		{"the same directory and port twice", testTwice},
		{"import", testImport},
		{"bench and status", testBenchAndStatus},
		{"backup and restore", testBackup},
		{"wasm guests", testWasm},
		{"a wasm guest that watches", testWasmWatch},
		{"users", testUsers},
		{"metrics and health", func(t *testing.T, s *site) { testMetricsAndHealth(t, s, monitor) }},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, &site{t: t, dir: s.dir}) })
	}
	t.Run("watch", func(t *testing.T) { testWatch(t, &site{t: t, dir: s.dir}) })
	t.Run("a node dies and comes back", func(t *testing.T) { testNodeDies(t, &site{t: t, dir: s.dir}, up) })
	t.Run("restart", func(t *testing.T) { testRestart(t, &site{t: t, dir: s.dir}, up) })
}

func testOneKey(t *testing.T, s *site) {
	if r := s.exec("text", "set", "files", "a", "-", "--create"); r != (result{}) {
		t.Fatalf("got %+v, want exit code 0 and no word", r)
	}
	if r := s.exec("", "get", "files", "a"); r != (result{stdout: "text"}) {
		t.Errorf("got %+v, want the value and exit code 0", r)
	}
	if r := s.exec("", "exists", "files", "none"); r != (result{code: exitcode.Failed, stdout: "false\n"}) {
		t.Errorf("got %+v, want false and exit code %d", r, exitcode.Failed)
	}
	s.must("\x00\xff\n", "set", "files", "b", "-")
	s.must("", "set", "files", "", "of the empty key")
	s.must("from the file", "set", "files", "c", "--file", "-")
	s.expect(0, "from the file", "get", "files", "c")
	s.must("", "set", "files", "c", "--", "-h")
	s.expect(0, "-h", "get", "files", "c", "--default", "x")
	s.expect(0, "x", "get", "files", "none", "--default", "x")
	s.must("", "delete", "files", "c")
	s.expect(0, "text", "get", "files", "a")
	s.expect(0, "\x00\xff\n", "get", "files", "b")
	s.expect(0, "of the empty key", "get", "files", "")
	s.expect(0, "true\n", "exists", "files", "a")
	s.expect(exitcode.Failed, "false\n", "exists", "files", "none")
	s.run("", "get", "files", "none").mustFail(t, exitcode.Failed, `key "none" of bucket "files": not found`)
	s.must("", "delete", "files", "a")
	s.must("", "delete", "files", "a") // a missing key is no error
	s.expect(exitcode.Failed, "false\n", "exists", "files", "a")

	s.must("", "bucket", "create", "another")
	s.run("", "bucket", "create", "another").mustFail(t, exitcode.Failed, "already exists")
	s.run("", "bucket", "create", "another").mustFail(t, exitcode.Failed, "hint: use --if-missing")
	s.must("", "bucket", "create", "another", "--if-missing", "--through")
	s.expect(0, "another\nfiles\n", "bucket", "list")
	s.expect(0, `["another","files"]`+"\n", "bucket", "list", "--json")
	s.expect(exitcode.Failed, "false\n", "exists", "another", "b") // buckets are separate
}

func testManyKeys(t *testing.T, s *site) {
	s.expect(0, "set 3 pairs in 1 call\n", "set-many", "files", "m1=one", "m2=a=b", "m1=last")
	input := `{"key":"m3","value":"ü"}` + "\n" + `{"key":"m4","value_base64":"AP8="}` + "\n"
	if got := s.must(input, "set-many", "files", "--json"); got != `{"calls":1,"applied":2,"not_applied":0,"unknown":0}`+"\n" {
		t.Errorf("got %s", got)
	}
	want := `{"key":"m4","value_base64":"AP8="}` + "\nnull\n" + `{"key":"m1","value":"last"}` + "\n" + `{"key":"m2","value":"a=b"}` + "\n"
	s.expect(0, want, "get-many", "files", "m4", "none", "m1", "m2")
	for _, level := range []string{"linearizable", "lease"} {
		if got := s.must("m4\nnone\nm1\nm2\n", "get-many", "files", "-", "--read", level); got != want {
			t.Errorf("get-many --read %s: got %q, want %q", level, got, want)
		}
	}
	if got := s.must("m4\nnone\nm1\nm2\n", "get-many", "files", "-", "--through"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	s.expect(0, "deleted 2 of 3 keys in 1 call: the others did not exist\n", "delete-many", "files", "m1", "m2", "none")
	s.expect(0, "null\nnull\n", "get-many", "files", "m1", "m2")

	var lines, keys strings.Builder
	for i := range 2001 {
		fmt.Fprintf(&lines, "{\"key\":\"bulk%d\",\"value\":\"%d\"}\n", i, i)
		fmt.Fprintf(&keys, "bulk%d\n", i)
	}
	if got := s.must(lines.String(), "set-many", "files"); got != "set 2001 pairs in 3 calls\n" {
		t.Errorf("got %q", got)
	}
	if got := s.must(keys.String(), "get-many", "files", "-"); got != lines.String() {
		t.Errorf("got %d bytes back, want the %d written", len(got), lines.Len())
	}
	if got := s.must(keys.String(), "delete-many", "files", "-"); got != "deleted 2001 keys in 3 calls\n" {
		t.Errorf("got %q", got)
	}
	s.expect(0, "null\n", "get-many", "files", "bulk2000")
	r := s.run(`{"key":"a","value":"1"}`+"\nnonsense\n", "set-many", "files")
	r.mustFail(t, exitcode.Failed, "1 key in 1 call: 1 applied, 0 not applied, 0 unknown; the rest of the input was not sent: line 2: ")
}

// slowCall is a --timeout for calls with MiB of data, with the race detector on a slow machine.
const slowCall = "1m"

func testNumbersAndVersions(t *testing.T, s *site) {
	s.expect(0, "1\n", "incr", "stats", "visits", "--create")
	s.expect(0, "8\n", "incr", "stats", "visits", "7")
	s.expect(0, "-5\n", "incr", "stats", "visits", "-13", "--through")
	s.expect(0, "-5", "get", "stats", "visits")
	s.must("", "set", "stats", "visits", "-1")
	s.expect(0, "-3\n", "incr", "stats", "visits", "-2")
	s.must("", "set", "stats", "text", "7 or so")
	s.run("", "incr", "stats", "text").mustFail(t, exitcode.Failed, "invalid")
	s.expect(0, "7 or so", "get", "stats", "text")
	s.must("", "set", "stats", "most", "9223372036854775807")
	s.run("", "incr", "stats", "most").mustFail(t, exitcode.Failed, "invalid")
	s.run("", "incr", "nowhere", "k").mustFail(t, exitcode.Failed, "use --create to create it")

	first := strings.TrimSpace(s.must("", "cas", "stats", "lock", "mine", "--absent"))
	s.expect(0, `{"key":"lock","value":"mine","version":`+first+"}\n", "get", "stats", "lock", "--with-version")
	s.run("", "cas", "stats", "lock", "yours", "--absent").mustFail(t, exitcode.Conflict, "conflict: the key has version "+first+",")
	second := strings.TrimSpace(s.must("\x00\xff", "cas", "stats", "lock", "-", "--version", first, "--through"))
	s.run("", "cas", "stats", "lock", "late", "--version", first).mustFail(t, exitcode.Conflict, "the key has version "+second+",")
	s.expect(0, `{"key":"lock","value_base64":"AP8=","version":`+second+"}\n", "get", "stats", "lock", "--with-version")
	s.run("", "cas", "stats", "nobody", "v", "--version", "1").mustFail(t, exitcode.Conflict, "the key has version 0,")
	s.run("", "get", "stats", "nobody", "--with-version").mustFail(t, exitcode.Failed, "not found")

	large := strings.Repeat("large", kv.MaxValueBytes/5) // in many pieces
	s.must(large, "cas", "stats", "large", "-", "--absent", "--timeout", slowCall)
	if got := s.must("", "get", "stats", "large", "--timeout", slowCall); got != large {
		t.Errorf("got %d other bytes, want %d", len(got), len(large))
	}
}

// sortedLines are the lines of a text, which ends with one.
func sortedLines(text string) []string { return slices.Sorted(strings.Lines(text)) }

func testListingAndDeleting(t *testing.T, s *site) {
	var input strings.Builder
	var want []string
	for i := range 2001 {
		fmt.Fprintf(&input, "{\"key\":\"listed %d\",\"value\":\"%d\"}\n", i, i)
		want = append(want, fmt.Sprintf("listed %d\n", i))
	}
	input.WriteString(`{"key":"two\nlines","value":"odd"}` + "\n")
	want = append(want, `"two\nlines"`+"\n")
	slices.Sort(want)
	s.must(input.String(), "set-many", "listed", "--create")
	whole := s.must("", "keys", "listed")
	if got := sortedLines(whole); !slices.Equal(got, want) {
		t.Errorf("got %d keys, want %d", len(got), len(want))
	}
	if got := s.must(whole, "get-many", "listed", "-"); !slices.Equal(sortedLines(got), sortedLines(input.String())) {
		t.Errorf("got other values than were set")
	}
	if got := s.must("", "keys", "listed", "--json", "--limit", "1"); !strings.HasPrefix(got, `"`) || strings.Count(got, "\n") != 1 {
		t.Errorf("got %q, want one JSON string", got)
	}
	paged, args := "", []string{"keys", "listed", "--limit", "700", "--through"}
	for {
		r := s.run("", args...)
		paged += r.stdout
		cursor, more := strings.CutSuffix(strings.TrimPrefix(r.stderr, "continue with --cursor "), "\n")
		if r.code != 0 || !more {
			break
		}
		args = []string{"keys", "listed", "--limit", "700", "--through", "--cursor", cursor}
	}
	if paged != whole {
		t.Errorf("got %d bytes in pages, want the %d of the whole", len(paged), len(whole))
	}

	s.run("listed\n", "bucket", "delete", "listed").mustFail(t, exitcode.Misused, "--yes is required")
	s.expect(0, "", "bucket", "delete", "listed", "--yes")
	s.run("", "keys", "listed").mustFail(t, exitcode.Failed, "no such store")
	s.run("", "bucket", "delete", "listed", "--yes").mustFail(t, exitcode.Failed, "hint: 'manykv bucket list'")
	s.must("", "bucket", "create", "listed")
	s.expect(0, "", "keys", "listed") // a new bucket of the same name
	s.must("", "bucket", "delete", "listed", "--yes", "--through")
	s.expect(0, "another\nfiles\nstats\n", "bucket", "list")
}

func testExportAndImport(t *testing.T, s *site) {
	const n = 20_000
	var input strings.Builder
	for i := range n {
		fmt.Fprintf(&input, "{\"key\":\"k%d\",\"value\":\"%d\"}\n", i, i)
	}
	input.WriteString(`{"key":"binary","value_base64":"AP8="}` + "\n")

	// A killed import resumes where it stopped.
	state := filepath.Join(s.dir, "state")
	killImport(t, s, input.String()[:40_000], state)
	writeFile(t, s.dir, "in.ndjson", []byte(input.String()))
	r := s.run("", "import", "imported", "in.ndjson", "--resume", "state")
	if r.code != 0 || !strings.Contains(r.stderr, "resuming after line ") || !strings.HasPrefix(r.stdout, "imported ") {
		t.Errorf("got exit code %d,\n%s%s\nwant it to go on", r.code, r.stdout, r.stderr)
	}
	if _, err := os.Stat(state); err == nil {
		t.Error("got a state file of an import that is complete")
	}

	if got := s.must("", "export", "imported", "out.ndjson"); !strings.HasPrefix(got, fmt.Sprintf("exported %d pairs, ", n+1)) {
		t.Errorf("got %q, want %d pairs", got, n+1)
	}
	out, err := os.ReadFile(filepath.Join(s.dir, "out.ndjson"))
	if err != nil || !slices.Equal(sortedLines(string(out)), sortedLines(input.String())) {
		t.Errorf("got %d bytes, %v, want the lines that were imported", len(out), err)
	}
	s.run("", "export", "imported", "out.ndjson").mustFail(t, exitcode.Failed, "not overwritten")
	if r := s.run("", "export", "imported", "--through"); r.stdout != string(out) || r.code != 0 {
		t.Errorf("got exit code %d and %d bytes on standard output, want the %d of the file", r.code, len(r.stdout), len(out))
	}
	if r := s.run("", "export", "imported", "-"); r.stdout != string(out) || !strings.HasPrefix(lastLine(r.stderr), "exported 20001 pairs, ") {
		t.Errorf("got %d bytes and %q, want those of the file and the figures", len(r.stdout), r.stderr)
	}
	s.must(string(out), "import", "copied", "-", "--create", "--json")
	if got := s.must("", "export", "imported", "some.ndjson", "--prefix", "k1999"); !strings.HasPrefix(got, "exported 11 pairs, ") {
		t.Errorf("got %q, want k1999 and k19990 to k19999", got)
	}
	if got := s.must("", "import", "copied", "out.ndjson", "--verify-only"); !strings.Contains(got, ": 20001 pairs, ") {
		t.Errorf("got %q, want 20001 pairs compared", got)
	}
	s.expect(0, "null\n", "get-many", "copied", "none")
	s.expect(0, "19999", "get", "copied", fmt.Sprintf("k%d", n-1))
	s.must("", "bucket", "delete", "copied", "--yes")
	s.must("", "bucket", "delete", "imported", "--yes")
}

func testBadInput(t *testing.T, s *site) {
	long := strings.Repeat("k", 5<<10)
	r := s.run("", "get", "nowhere", "k")
	if want := "manykv: no such store: no bucket \"nowhere\"\nhint: 'manykv bucket list' lists the buckets\n"; r.code != exitcode.Failed || r.stderr != want {
		t.Errorf("got exit code %d and\n%s\nwant %d and\n%s", r.code, r.stderr, exitcode.Failed, want)
	}
	s.run("", "set", "nowhere", "k", "v").mustFail(t, exitcode.Failed, "hint: use --create to create it, or run 'manykv bucket create nowhere'\n")
	s.run("", "get", "files", long).mustFail(t, exitcode.Failed, "a key of 5120 bytes, at most 4096 are allowed")
	s.run("", "set-many", "files", "a=1", long+"=2").mustFail(t, exitcode.Failed, "0 applied, 2 not applied, 0 unknown")
	s.run("", "set", "files", "\xff", "v").mustFail(t, exitcode.Failed, "not valid UTF-8")
	s.run("", "get-many", "files", "a", "\xff", "--through").mustFail(t, exitcode.Failed, "not valid UTF-8")
	s.run("", "get", "files", "a", "--read", "fresh").mustFail(t, exitcode.Misused, `level of reads "fresh", want linearizable, lease or stale`)
	s.run("", "bucket", "create", "a:b").mustFail(t, exitcode.Failed, "':' are not allowed")
	s.run("", "get", "files", "k", "--config", "none.toml").mustFail(t, exitcode.Failed, "none.toml")
	most := kv.Limits{}.WithDefaults().ValueBytes
	s.run(strings.Repeat("v", most+1), "set", "files", "k", "-").mustFail(t, exitcode.Failed, "too large")

	stranger := &site{t: t, dir: t.TempDir()}
	stranger.run("", "get", "files", "k").mustFail(t, exitcode.Misused, "'manykv up' starts a cluster")
	stranger.must("", "cert", "ca", "--cluster", "local")
	stranger.must("", "cert", "client", "eve", "--addr", s.firstAddr())
	r = stranger.run("", "get", "files", "k", "--config", filepath.Join("certs", clientFile))
	r.mustFail(t, exitcode.Failed, "access denied")
	r.mustFail(t, exitcode.Failed, "hint: run 'manykv cert list --dir DIR' to see")
	stranger.must("", "cert", "client", "far", "--addr", silence(t), "--out", "far.toml")
	for _, line := range []string{"status", "status --wait 200ms", "get files k"} {
		r := stranger.run("", append(strings.Fields(line), "--config", "far.toml", "--timeout", "200ms")...)
		r.mustFail(t, exitcode.Failed, "unavailable")
		if !strings.HasSuffix(r.stderr, "\nhint: "+unheardHint+"\n") {
			t.Errorf("%s: got\n%s\nwant a hint that is of use where nobody can be reached", line, r.stderr)
		}
	}
}

func testTwice(t *testing.T, s *site) {
	s.exec("", "up").mustFail(t, exitcode.Failed, "another 'manykv up' (pid ")
	n1 := filepath.Join(defaultDir, "n1.toml")
	for _, c := range []struct {
		args []string
		says string
	}{
		{[]string{"--config", n1, "--http", ""}, "lock"},
		{[]string{"--config", n1, "--http", "", "--data-dir", t.TempDir()}, "in use"},
		{[]string{"--config", n1, "--http", "", "--name", "n9", "--data-dir", t.TempDir()}, `"n9"`},
		{[]string{"--config", n1}, "http: listen tcp "},
	} {
		r := s.exec("", append([]string{"server"}, c.args...)...)
		if last := lastLine(r.stderr); r.code != exitcode.Failed || !strings.HasPrefix(last, "manykv: start node n") || !strings.Contains(last, c.says) {
			t.Errorf("server %v: got exit code %d and\n%s\nwant %d and %q in the last line", c.args, r.code, r.stderr, exitcode.Failed, c.says)
		}
	}
}

func lastLine(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return lines[len(lines)-1]
}

func testImport(t *testing.T, s *site) {
	dir := filepath.Join(s.dir, "tree")
	for i := range 1200 {
		writeFile(t, dir, fmt.Sprintf("%d/%d", i%7, i), fmt.Appendf(nil, "content of %d", i))
	}
	large := strings.Repeat("large", 200_000)
	writeFile(t, dir, "large", []byte(large))
	writeFile(t, s.dir, "empty.ndjson", nil)
	s.must("", "import", "tree", "empty.ndjson", "--create")
	if r := s.run("", "import", "tree", "empty.ndjson", "--verify"); r.code != exitcode.Failed || lastLine(r.stderr) != "manykv: nothing to compare" {
		t.Errorf("got exit code %d and %q, want no agreement with nothing", r.code, r.stderr)
	}
	if got := s.must("", "import", "tree", "tree", "--create", "--verify"); !strings.Contains(got, "imported 1201 files") || !strings.Contains(got, ": 1201 files") {
		t.Errorf("got\n%s\nwant 1201 files imported and compared", got)
	}
	if got := s.must("", "get", "tree", "large"); sha256.Sum256([]byte(got)) != sha256.Sum256([]byte(large)) {
		t.Errorf("got %d other bytes, want %d", len(got), len(large))
	}

	writeFile(t, s.dir, "people.csv", []byte("id;name;city\n1;Ana;Lima\n"))
	const says = "line 1: columns id, name, city: want key and value, or --key-column NAME\n"
	if r := s.run("", "import", "people", "people.csv", "--create"); r.code != exitcode.Failed || r.stderr != "manykv: people.csv: "+says {
		t.Errorf("got exit code %d and %q, want %q and no hint", r.code, r.stderr, says)
	}
	s.run("id;name;city\n1;Ana;Lima\n", "set-many", "people", "--create").mustFail(t, exitcode.Failed, says)
	s.run("", "get", "people", "1").mustFail(t, exitcode.Failed, "no bucket")
	s.must("id;name;city\n1;Ana;Lima\n", "import", "people", "-", "--create", "--key-column", "ID")
	s.expect(0, `{"name":"Ana","city":"Lima"}`, "get", "people", "1")
	if got := s.must("", "export", "people", "outdir"); !strings.HasSuffix(got, ", to the file outdir\n") {
		t.Errorf("got %q, want the file named", got)
	}

	var sum struct {
		Import *transfer.FileFigures
		Verify *transfer.Comparison
	}
	first := s.firstAddr()
	for deadline := time.Now().Add(patience); ; { // on a busy machine no other node may answer in time
		got := s.must("", "import", "tree", "tree", "--verify-only", "--json", "--through")
		if err := json.Unmarshal([]byte(got), &sum); err != nil || sum.Import != nil || sum.Verify == nil || sum.Verify.Files != 1201 {
			t.Fatalf("got %s, %v, want a comparison of 1201 files", got, err)
		}
		if sum.Verify.Through != first {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("got compared through %s for %v, want another node than the one used", first, patience)
		}
	}

	if got := s.must("", "export", "tree", "restored/"); !strings.HasPrefix(got, "exported 1201 files, ") {
		t.Errorf("got %q, want 1201 files", got)
	}
	s.must("", "import", "tree", "restored", "--verify-only")
	writeFile(t, dir, "3/3", []byte("changed"))
	writeFile(t, dir, "new", nil)
	r := s.run("", "import", "tree", "tree", "--verify-only", "--verify-addr", first)
	if r.code != exitcode.Failed || !strings.Contains(r.stderr, "  3/3: the file has 7 bytes") || !strings.Contains(r.stderr, "  new: no such key") || lastLine(r.stderr) != "manykv: 2 files differ" {
		t.Errorf("got exit code %d and\n%s\nwant %d and the two files", r.code, r.stderr, exitcode.Failed)
	}
	writeFile(t, dir, "too-large", make([]byte, kv.MaxValueBytes+1))
	r = s.run("", "import", "tree", "tree", "--verify")
	if r.code != exitcode.Failed || !strings.Contains(r.stdout, "imported 1202 files") || !strings.Contains(r.stderr, "  too-large: ") || lastLine(r.stderr) != "manykv: 1 file was skipped" {
		t.Errorf("got exit code %d,\n%s%s\nwant %d, and all but one imported", r.code, r.stdout, r.stderr, exitcode.Failed)
	}
	nobody := silence(t)
	tried := func(r result) bool { return r.code == 0 || strings.Contains(r.stderr, nobody) } // earlier calls may time out, too
	s.runUntil(tried, "import", "tree", "tree", "--verify-only", "--verify-addr", nobody, "--timeout", "200ms").mustFail(t, exitcode.Failed, nobody)
}

func testBenchAndStatus(t *testing.T, s *site) {
	testBench(t, s)
	var v status.View
	if err := json.Unmarshal([]byte(s.must("", "status", "--json", "--wait", patience.String())), &v); err != nil {
		t.Fatal(err)
	}
	if len(v.Nodes) != 3 || len(v.Shards) != 7 || len(v.Problems()) != 0 {
		t.Errorf("got %+v, want three nodes and six shards, and nothing missing", v)
	}
	for _, n := range v.Nodes {
		if n.JournalBytes == 0 || n.StoreBytes == 0 || n.MemoryBytes == 0 || n.Storage == "" {
			t.Errorf("got %+v, want what its journal, store and memory take", n)
		}
	}
	var shards []status.ShardSummary
	got := s.runUntil(func(r result) bool { return strings.Count(r.stdout, `"state":"serving"`) == 7 }, "shard", "list", "--json").stdout
	if err := json.Unmarshal([]byte(got), &shards); err != nil || len(shards) != 7 || shards[6].Last != 16383 || shards[0].State != "serving" {
		t.Errorf("got %s, %v, want seven shards that serve", got, err)
	}
	var hashes []replicaHash
	got = s.hashes("--json")
	if err := json.Unmarshal([]byte(got), &hashes); err != nil || len(hashes) != 3*7 {
		t.Errorf("got %s, %v, want the hashes of three replicas of seven shards", got, err)
	}
	if got := s.hashes("--shard", "2"); strings.Count(got, "\n") != 1+3 {
		t.Errorf("got\n%s\nwant three replicas of shard 2", got)
	}
	s.run("", "debug", "hash", "--online", "--shard", "9").mustFail(t, exitcode.Failed, "there is no shard 9, want 0 to 6")
	for _, shard := range v.Shards {
		if len(shard.Replicas) != 3 {
			t.Errorf("got %+v, want three replicas", shard)
		}
	}
}

func testWatch(t *testing.T, s *site) {
	watch := s.background("status", "--watch=100ms")
	watch.says("LAG")
	for {
		text, changed := watch.out.read()
		if strings.Count(text, "LAG") >= 3 {
			break
		}
		select {
		case <-changed:
		case <-time.After(patience):
			t.Fatalf("it has not shown three tables after %v:\n%s", patience, text)
		}
	}
	if code := watch.ends(syscall.SIGINT); code != 0 {
		text, _ := watch.out.read()
		t.Errorf("got exit code %d, want 0 after SIGINT\n%s", code, text)
	}
}

func testNodeDies(t *testing.T, s *site, up *process) {
	if err := kill(s.pid("n3")); err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(defaultDir, "n3.toml")
	up.says("exited: signal: killed")
	up.says("to restart it: manykv server --config " + config)
	if r := s.runUntil(printed, "status"); r.code != exitcode.Failed || !strings.Contains(r.stdout, "unreachable") || !strings.Contains(r.stderr, "node n3 is unreachable") || strings.Contains(r.stderr, "hint: ") {
		t.Errorf("got exit code %d,\n%s%s\nwant %d, that n3 is unreachable, and no hint", r.code, r.stdout, r.stderr, exitcode.Failed)
	}
	r := s.runUntil(printed, "status", "--wait", "1s") // which also limits the time to connect
	if r.code != exitcode.Failed || !strings.Contains(lastLine(r.stderr), "node n3 is unreachable") || !strings.Contains(r.stdout, "unreachable") {
		t.Errorf("got exit code %d,\n%s%s\nwant %d and that n3 is unreachable", r.code, r.stdout, r.stderr, exitcode.Failed)
	}
	until(t, func() error {
		if _, err := os.Stat(filepath.Join(s.dir, defaultDir, "n3.pid")); err == nil {
			return errors.New("got a pid file of a process that is gone")
		}
		return nil
	})
	waits := s.background("status", "--wait", patience.String())
	// Without a name, which the certificate has, and at another address.
	text, err := os.ReadFile(filepath.Join(s.dir, config))
	if err != nil {
		t.Fatal(err)
	}
	nameless := strings.Replace(string(text), "name = 'n3'\n", "", 1)
	if nameless == string(text) {
		t.Fatalf("got no name in\n%s", text)
	}
	writeFile(t, s.dir, filepath.Join(defaultDir, "moved.toml"), []byte(nameless))
	n3 := s.background("server", "--config", filepath.Join(defaultDir, "moved.toml"), "--listen", net.JoinHostPort(loopback, "0"))
	n3.says("msg=\"node started\" node=n3")
	if pid := s.pid("n3"); pid != n3.cmd.Process.Pid {
		t.Errorf("got %d in the pid file, want %d", pid, n3.cmd.Process.Pid)
	}
	waits.says("SHARD")
	if code := waits.wait(); code != 0 {
		text, _ := waits.out.read()
		t.Errorf("got exit code %d, want 0 when n3 is back elsewhere\n%s", code, text)
	}
	s.expect(0, "of the empty key", "get", "files", "")
	if code := n3.ends(syscall.SIGTERM); code != 0 {
		text, _ := n3.out.read()
		t.Errorf("got exit code %d, want 0 after SIGTERM\n%s", code, text)
	}
	n3.says("node stopped")
	if _, err := os.Stat(filepath.Join(s.dir, defaultDir, "n3.pid")); err == nil {
		t.Error("got a pid file of a node that was stopped")
	}
	testNodeIsReplaced(t, s)
}

// testNodeIsReplaced replaces a node that lost its disk: it gets its data from the others.
func testNodeIsReplaced(t *testing.T, s *site) {
	if err := os.RemoveAll(filepath.Join(s.dir, defaultDir, "n3")); err != nil {
		t.Fatal(err)
	}
	n3 := s.background("server", "--config", filepath.Join(defaultDir, "moved.toml"), "--listen", net.JoinHostPort(loopback, "0"))
	s.must("", "node", "replace", "n3", n3.addr("n3"), "--within", patience.String())
	s.must("", "status", "--wait", patience.String())
	s.expect(0, "of the empty key", "get", "files", "")
	if code := n3.ends(syscall.SIGTERM); code != 0 {
		text, _ := n3.out.read()
		t.Errorf("got exit code %d, want 0 after SIGTERM\n%s", code, text)
	}
}

func testRestart(t *testing.T, s *site, up *process) {
	began := time.Now()
	if code := up.ends(syscall.SIGTERM); code != 0 {
		text, _ := up.out.read()
		t.Errorf("got exit code %d, want 0 after SIGTERM\n%s", code, text)
	}
	up.says("stopped 2 nodes")
	if time.Since(began) < server.StopTimeout { // after that, slow nodes are killed
		up.says("stopped 2 nodes\n")
	}
	s.run("", "debug", "log", "--data-dir", filepath.Join(defaultDir, "nowhere")).mustFail(t, exitcode.Failed, "no data directory")
	lines := strings.Split(strings.TrimSpace(s.must("", "debug", "log", "--data-dir", filepath.Join(defaultDir, "n1"), "--shard", "1", "--values")), "\n")
	for _, line := range lines {
		if !strings.HasPrefix(line, `{"shard":1,`) || !json.Valid([]byte(line)) {
			t.Errorf("got %s, want an entry of shard 1", line)
		}
	}
	var hashes []cluster.ShardHash
	if err := json.Unmarshal([]byte(s.must("", "debug", "hash", "--data-dir", filepath.Join(defaultDir, "n1"), "--json")), &hashes); err != nil || len(hashes) != 7 {
		t.Errorf("got %+v, %v, want the hashes of 7 shards", hashes, err)
	}
	s.exec("", "up", "--nodes", "5").mustFail(t, exitcode.Misused, "--nodes 5, but the cluster in .manykv was made with 3")
	s.exec("", "up", "--shards", "9").mustFail(t, exitcode.Misused, "was made with two shards for each node")
	n3 := s.background("server", "--config", filepath.Join(defaultDir, "n3.toml"))
	n3.says("msg=\"node started\" node=n3")
	up = s.background("up")
	up.says(fmt.Sprintf("n3 (pid %d) is already running, started outside this 'up'\n", n3.cmd.Process.Pid))
	up.says("The cluster is ready. Press Ctrl-C to stop it.")
	if text, _ := up.out.read(); strings.Contains(text, "exited") || strings.Contains(text, "to restart it") {
		t.Errorf("got\n%s\nwant no word of a second process of n3, nor of starting it again", text)
	}
	if pid := s.pid("n3"); pid != n3.cmd.Process.Pid {
		t.Errorf("got %d in the pid file of n3, want %d, which runs it", pid, n3.cmd.Process.Pid)
	}
	s.expect(0, "of the empty key", "get", "files", "")
	s.run("", "debug", "log", "--data-dir", filepath.Join(defaultDir, "n1")).mustFail(t, exitcode.Failed, "in use by another process")
	if runtime.GOOS != "linux" {
		return
	}
	pids := []int{s.pid("n1"), s.pid("n2")}
	for _, pid := range pids {
		// Reading another process's timer slack may need more than being its owner.
		slack, err := os.ReadFile(fmt.Sprintf("/proc/%d/timerslack_ns", pid))
		if err == nil && strings.TrimSpace(string(slack)) != "1000000" {
			t.Errorf("a node's timers may be %s ns late, want 1 ms", strings.TrimSpace(string(slack)))
		}
	}
	up.ends(syscall.SIGKILL)
	for _, pid := range pids {
		gone(t, pid)
	}
}

func TestANewClusterThatCannotFormIsGivenUp(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	s := &site{t: t, dir: t.TempDir()}
	// A file in place of the data directory, which a node cannot use.
	writeFile(t, s.dir, filepath.Join(defaultDir, "n2"), []byte("a file"))
	r := s.exec("", "up", "--port", strconv.Itoa(takePorts(t, 3)))
	if r.code != exitcode.Failed || lastLine(r.stderr) != "manykv: node n2 exited before the cluster was ready" || !strings.Contains(r.stderr, "n2.log: start node n2: ") || strings.Contains(r.stderr, "to restart it") {
		t.Errorf("got exit code %d and\n%s\nwant %d, and why n2 ended", r.code, r.stderr, exitcode.Failed)
	}
}
