package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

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
	if want := "manykv: no such bucket: \"nowhere\"\nhint: 'manykv bucket list' lists the buckets\n"; r.code != exitcode.Failed || r.stderr != want {
		t.Errorf("got exit code %d and\n%s\nwant %d and\n%s", r.code, r.stderr, exitcode.Failed, want)
	}
	s.run("", "set", "nowhere", "k", "v").mustFail(t, exitcode.Failed, "hint: use --create to create it, or run 'manykv bucket create nowhere'\n")
	s.run("", "get", "files", long).mustFail(t, exitcode.Failed, "a key of 5120 bytes, at most 4096 are allowed")
	s.run("", "set-many", "files", "a=1", long+"=2").mustFail(t, exitcode.Failed, "0 applied, 2 not applied, 0 unknown")
	s.run("", "set", "files", "\xff", "v").mustFail(t, exitcode.Failed, "not valid UTF-8")
	s.run("", "get-many", "files", "a", "\xff", "--through").mustFail(t, exitcode.Failed, "not valid UTF-8")
	s.run("", "get", "files", "a", "--read", "fresh").mustFail(t, exitcode.Misused, `level of reads "fresh", want linearizable, leader, lease or stale`)
	s.run("", "bucket", "create", "a:b").mustFail(t, exitcode.Failed, "':' are not allowed")
	s.run("", "get", "files", "k", "--config", "none.toml").mustFail(t, exitcode.Failed, "none.toml")
	maxBytes := kv.Limits{}.WithDefaults().ValueBytes
	s.run(strings.Repeat("v", maxBytes+1), "set", "files", "k", "-").mustFail(t, exitcode.Failed, "too large")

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
		{[]string{"--config", n1, "--http", "", "--api", loopback + ":0"}, "lock"},
		{[]string{"--config", n1, "--http", "", "--api", loopback + ":0", "--data-dir", t.TempDir()}, "in use"},
		{[]string{"--config", n1, "--http", "", "--api", loopback + ":0", "--name", "n9", "--data-dir", t.TempDir()}, `"n9"`},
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
	s.must("", "import", "tree", "empty.ndjson", "--create", "--allow-empty")
	if r := s.run("", "import", "tree", "empty.ndjson", "--verify", "--allow-empty"); r.code != exitcode.Failed || lastLine(r.stderr) != "manykv: nothing to compare" {
		t.Errorf("got exit code %d and %q, want no agreement with nothing", r.code, r.stderr)
	}
	if got := s.must("", "import", "tree", "tree", "--create", "--verify"); !strings.Contains(got, "imported 1201 files") || !strings.Contains(got, ": 1201 files") {
		t.Errorf("got\n%s\nwant 1201 files imported and compared", got)
	}
	if got := s.must("", "get", "tree", "large"); sha256.Sum256([]byte(got)) != sha256.Sum256([]byte(large)) {
		t.Errorf("got %d other bytes, want %d", len(got), len(large))
	}

	writeFile(t, s.dir, "people.csv", []byte("id;name;city\n1;Ana;Lima\n"))
	const says = "line 1: columns id, name, city: want key and value, or --key-column NAME; if there is no header, give all 3 names with --columns NAME,NAME,...\n"
	if r := s.run("", "import", "people", "people.csv", "--create"); r.code != exitcode.Failed || r.stderr != "manykv: people.csv: "+says {
		t.Errorf("got exit code %d and %q, want %q and no hint", r.code, r.stderr, says)
	}
	s.run("id;name;city\n1;Ana;Lima\n", "set-many", "people", "--create").mustFail(t, exitcode.Failed, says)
	s.run("", "get", "people", "1").mustFail(t, exitcode.Failed, "no such bucket")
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
	testkit.Eventually(t, func() string { // on a busy machine no other node may answer in time
		got := s.must("", "import", "tree", "tree", "--verify-only", "--json", "--through")
		if err := json.Unmarshal([]byte(got), &sum); err != nil || sum.Import != nil || sum.Verify == nil || sum.Verify.Files != 1201 {
			t.Fatalf("got %s, %v, want a comparison of 1201 files", got, err)
		}
		if sum.Verify.Through == first {
			return fmt.Sprintf("got compared through %s, want another node than the one used", first)
		}
		return ""
	})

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
	if r.code != exitcode.Failed || !strings.Contains(r.stdout, "stored only 1202 files") || !strings.Contains(r.stderr, "  too-large: ") || !strings.Contains(r.stderr, "manykv: 1 file was skipped\n") {
		t.Errorf("got exit code %d,\n%s%s\nwant %d, and all but one imported", r.code, r.stdout, r.stderr, exitcode.Failed)
	}
	nobody := silence(t)
	tried := func(r result) bool { return r.code == 0 || strings.Contains(r.stderr, nobody) } // earlier calls may time out, too
	s.runUntil(tried, "import", "tree", "tree", "--verify-only", "--verify-addr", nobody, "--timeout", "200ms").mustFail(t, exitcode.Failed, nobody)
}
