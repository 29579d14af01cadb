package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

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
	s.run(`{"key":"lock","value":"edited","version":1}`, "set-many", "stats").mustRefuse(t, `cannot check a "version"`, "manykv cas")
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
		if r.code != 0 {
			t.Fatalf("%v: got exit code %d\n%s", args, r.code, r.stderr)
		}
		if !more {
			break
		}
		args = []string{"keys", "listed", "--limit", "700", "--through", "--cursor", cursor}
	}
	if paged != whole {
		t.Errorf("got %d bytes in pages, want the %d of the whole", len(paged), len(whole))
	}

	s.run("listed\n", "bucket", "delete", "listed").mustFail(t, exitcode.Misused, "--yes is required")
	s.expect(0, "", "bucket", "delete", "listed", "--yes")
	s.run("", "keys", "listed").mustFail(t, exitcode.Failed, "no such bucket")
	s.run("", "bucket", "delete", "listed", "--yes").mustFail(t, exitcode.Failed, "hint: 'manykv bucket list'")
	s.must("", "bucket", "create", "listed")
	s.expect(0, "", "keys", "listed") // a new bucket of the same name
	s.must("", "bucket", "delete", "listed", "--yes", "--through")
	s.expect(0, "another\nfiles\nstats\n", "bucket", "list")
}
