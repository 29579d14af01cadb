package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
)

// These are steps of TestReplacingBuckets, which begins each with 3 pairs in "prices".

// paste runs the printed command that contains a text.
func (s *site) paste(output, text string) {
	s.t.Helper()
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, "  ") && strings.Contains(line, text) {
			s.must("", strings.Fields(strings.ReplaceAll(line, "'", ""))[1:]...)
			return
		}
	}
	s.t.Fatalf("got %s, want a command with %q", output, text)
}

// mustRefuse checks that a command fails with each text, and reports no success.
func (r result) mustRefuse(t *testing.T, texts ...string) {
	t.Helper()
	r.mustSay(t, exitcode.Failed, texts...)
	if strings.Contains(r.stdout+r.stderr, "imported") {
		t.Errorf("got\n%s%s\nwant nothing about imported pairs", r.stdout, r.stderr)
	}
}

func testMissingInput(t *testing.T, s *site) {
	writeFile(t, s.dir, "cut.csv", []byte("key,value,note\na,1,x\nb,2,y\nc,3"))
	writeFile(t, s.dir, "twice.csv", []byte("id,price\na,1\na,2\n"))
	writeFile(t, s.dir, "stray.csv", []byte("key,value\na,\"1\nb,2\nc,3\"\n"))
	writeFile(t, s.dir, "sum.csv", []byte("id,price\na,1\nb,2\nTotal,3\n"))
	writeFile(t, s.dir, "r.csv", []byte("id,price\n1,a,5\n"))
	writeFile(t, s.dir, "psql.txt", []byte("key|value\na|1\n"))
	writeFile(t, s.dir, "copy.tsv", []byte("a\tx\\ny\n"))
	writeFile(t, s.dir, "dynamo.csv", []byte("key,value,ttl\na,1,2999999999\n"))
	writeFile(t, s.dir, "excel.csv", []byte("key;value\ncaf\xe9;1\n"))
	writeFile(t, s.dir, "nothing.csv", nil)
	writeFile(t, s.dir, "linked/a", nil)
	testkit.Must(t, os.Symlink("unmounted", filepath.Join(s.dir, "linked", "b")))
	writeFile(t, s.dir, "table/part-1.parquet", nil)
	s.must("", "export", "prices", "table/part-0.parquet")
	for _, c := range []struct{ source, says, flag string }{
		{"cut.csv --key-column key", "line 4: the file may be truncated", "--accept truncated"},
		{"twice.csv --key-column id", `line 3: the key "a" is in line 2 too`, "--accept repeated-keys"},
		{"stray.csv", "line 2: ", "--quotes literal"},
		{"sum.csv --key-column id", `line 4: the row "Total"`, "--accept totals"},
		{"r.csv --key-column id", "line 2: the row has 3 cells", "--row-names"},
		{"copy.tsv --columns key,value", "may begin an escape", "--quotes backslash"},
		{"dynamo.csv", "looks like a date", "--expiry-as date"},
		{"excel.csv", "not UTF-8", "--encoding windows-1252"},
		{"nothing.csv", "no pairs", "--allow-empty"},
		{"linked", "b: a broken link", "--accept skipped"},
		{"table --format parquet", "part-1.parquet is empty", "--accept skipped"},
	} {
		for _, target := range []string{"prices --replace ", "plain --create "} {
			s.run("", strings.Fields("import "+target+c.source)...).mustRefuse(t, c.says, c.flag)
		}
		accepted := strings.Fields("import accepted --create --replace --min-pairs 0 --verify " + c.source + " " + c.flag + " --accept lossy")
		s.run("", accepted...).mustSay(t, 0, "imported ")
	}
	s.expectRows("prices", rowsOf("old", 3))
	s.run("id,price\nx,1\nx,2\n", "set-many", "plain", "--key-column", "id", "--value-column", "price").mustRefuse(t, "line 3", "--accept repeated-keys")
	s.expect(0, "1", "get", "plain", "x")
	s.must("", "import", "plain", "psql.txt", "--separator", "|")
	s.expect(0, "1", "get", "plain", "a")

	// The last write of a key wins, even if it has expired.
	const past = "2020-01-01T00:00:00Z"
	s.must("key,value,expires\na,2,"+past+"\nx,3,"+past+"\nx,4,\n", "set-many", "plain", "--accept", "repeated-keys")
	s.expect(0, "4", "get", "plain", "x")
	s.must("key,value,expires\nx,5,\nx,6,"+past+"\n", "import", "plain", "-", "--accept", "repeated-keys")
	s.expect(0, "", "keys", "plain", "--prefix", "a")
	s.expect(0, "", "keys", "plain", "--prefix", "x")

	s.run("", "import", "plain", "cut.csv", "--accept", "all").mustFail(t, exitcode.Misused, "repeated-keys")
}

func testShrinking(t *testing.T, s *site) {
	night := func(rows string, flags ...string) result {
		return s.run(rows, append([]string{"import", "prices", "-", "--replace", "--keep-as", "kept"}, flags...)...)
	}
	// Release 1.5.0 kept replaced contents under this name.
	const safetyCopy = "prices.load-safety-copy"
	s.must(rowsOf("new", 100), "import", "prices", "-", "--replace", "--keep-as", safetyCopy)

	night(rowsOf("bad", 89)).mustRefuse(t, "89, want at least 90 (90% of 100)", "--min-pairs 89")
	night(rowsOf("bad", 1), "--allow-empty").mustRefuse(t, "too few pairs")
	expired := strings.ReplaceAll(rowsOf("late", 100), "}", `,"expires":"2020-01-01T00:00:00Z"}`)
	night(expired+rowsOf("bad", 1)).mustRefuse(t, "too few pairs: 1,")
	s.must(rowsOf("bad", 89), "import", "small", "-", "--create")
	s.run("", "bucket", "replace", "prices", "--with", "small").mustRefuse(t, "--min-pairs 89")
	s.expectRows("prices", rowsOf("new", 100))
	s.expectRows("small", rowsOf("bad", 89))

	table := func(rows int) string {
		text := "key,value"
		for i := range rows {
			text += fmt.Sprintf("\nk%d,1", i)
		}
		return text
	}
	night(table(100)).mustSay(t, 0, "imported 100 pairs", "100 pairs after")
	night(table(99), "--min-pairs", "90%").mustRefuse(t, "99 instead of 100", "line 100 of standard input has no line break", "--accept truncated")
	night(table(99), "--accept", "truncated").mustSay(t, 0, "99 pairs after")
	night(table(90)+"\n").mustSay(t, 0, "90 pairs after")

	s.must("", "bucket", "replace", "prices", "--with", safetyCopy) // an undo
	s.expectRows("prices", rowsOf("old", 3))
}

func testMinPairs(t *testing.T, s *site) {
	s.must(rowsOf("new", 2), "import", "next", "-", "--create")
	for _, c := range []struct {
		args string
		code int
		says string
	}{
		{"import prices - --replace --min-pairs 67% --resume state", exitcode.Failed, "too few pairs: 2, want at least 3 (67% of 3)"},
		{"import absent - --replace --create --min-pairs 3", exitcode.Failed, "too few pairs: 2, want at least 3"},
		{"bucket replace prices --with next --min-pairs 3", exitcode.Failed, "lower --min-pairs"},
		{"import prices - --replace --min-pairs 0.9", exitcode.Misused, "such as 90%"},
		{"import prices - --replace --min-pairs=", exitcode.Misused, "--min-pairs is empty"},
		{"import prices - --min-pairs 1", exitcode.Misused, "needs --replace"},
	} {
		s.run(rowsOf("new", 2), strings.Fields(c.args)...).mustSay(t, c.code, c.says)
	}
	s.expectRows("prices", rowsOf("old", 3))
	s.must("", "bucket", "replace", "prices", "--with", "next", "--min-pairs", "66%")
	s.must("", "import", "prices", "-", "--replace", "--allow-empty", "--min-pairs", "0")
}

func testLeftovers(t *testing.T, s *site) {
	create := func(target string, age time.Duration, random string) string {
		name := fmt.Sprintf("%s.load-%s-%s", target, time.Now().Add(-age).UTC().Format("20060102T150405Z"), random)
		s.must("", "set", name, "k", "v", "--create")
		return name
	}
	expect := func(want ...string) {
		t.Helper()
		var got []string
		for _, load := range s.unfinishedLoads() {
			got = append(got, load.Bucket)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got the loads %q, want %q", got, want)
		}
	}
	other := create("other", 96*time.Hour, "00000000")
	restore := create("prices", 72*time.Hour, "r0000000")
	abandoned := create("prices", 48*time.Hour, "00000000")
	newest := create("prices", 24*time.Hour, "00000000")
	s.run(rowsOf("new", 3), "import", "prices", "-", "--replace").mustSay(t, 0, fmt.Sprintf("deleted the unfinished load %q", abandoned))
	expect(other, restore, newest)
	s.must("", "bucket", "delete", newest, "--yes")

	young := []string{create("prices", 2*time.Minute, "00000000"), create("prices", time.Minute, "00000000")}
	s.must("", "bucket", "set", "prices", "--quota", "1KiB")
	var refused result
	for range 2 {
		refused = s.run(rowsOf("large", 500), "import", "prices", "-", "--replace")
		refused.mustSay(t, exitcode.Failed, "quota")
	}
	s.paste(refused.stderr, "bucket delete")
	expect(other, restore, young[0], young[1])
	s.must("", "bucket", "set", "prices", "--quota", "1GiB")
	for _, load := range s.unfinishedLoads() {
		s.must("", "bucket", "delete", load.Bucket, "--yes")
	}
}

func testImportWithHashTags(t *testing.T, s *site) {
	rows := rowsOf("new", 3)
	s.run(rows, "import", "prices", "-", "--hash-tags").mustFail(t, exitcode.Misused, "needs --create")
	s.must("", "bucket", "create", "untagged")
	s.run(rows, "import", "untagged", "-", "--create", "--hash-tags").mustFail(t, exitcode.Failed, "exists without hash tags")
	for _, args := range []string{"tagged --create", "loaded --create --replace", "untagged --replace"} {
		s.must(rows, strings.Fields("import "+args+" - --hash-tags")...)
		s.must("", "bucket", "create", strings.Fields(args)[0], "--hash-tags", "--if-missing")
	}
}
