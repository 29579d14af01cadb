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

const safetyCopy = "prices.load-safety-copy"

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

func (s *site) expectNoCopy() {
	s.t.Helper()
	if got := s.must("", "bucket", "list"); strings.Contains(got, safetyCopy) {
		s.t.Errorf("got the buckets %s, want no safety copy", got)
	}
}

func testMissingInput(t *testing.T, s *site) {
	writeFile(t, s.dir, "cut.csv", []byte("key,value,note\na,1,x\nb,2,y\nc,3"))
	writeFile(t, s.dir, "linked/a", nil)
	testkit.Must(t, os.Symlink("unmounted", filepath.Join(s.dir, "linked", "b")))
	writeFile(t, s.dir, "table/part-1.parquet", nil)
	s.must("", "export", "prices", "table/part-0.parquet")
	for source, says := range map[string]string{
		"cut.csv --key-column key": "may be truncated", "linked": "left out", "table --format parquet": "empty",
	} {
		s.run("", strings.Fields("import prices --replace "+source)...).mustSay(t, exitcode.Failed, says)
		s.run("", strings.Fields("import lenient --create "+source)...).mustSay(t, 0, says)
	}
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
		{"import prices - --replace --min-pairs=", exitcode.Misused, "such as 90%"},
		{"import prices - --min-pairs 1", exitcode.Misused, "needs --replace"},
	} {
		s.run(rowsOf("new", 2), strings.Fields(c.args)...).mustSay(t, c.code, c.says)
	}
	s.expectRows("prices", rowsOf("old", 3))
	s.must("", "bucket", "replace", "prices", "--with", "next", "--min-pairs", "66%")
	s.must("", "import", "prices", "-", "--replace", "--allow-empty", "--min-pairs", "0")
	s.expectNoCopy()
}

func testSafetyCopy(t *testing.T, s *site) {
	config := filepath.Join(defaultDir, clientFile)
	night := func(rows string, flags ...string) result {
		return s.run(rows, append([]string{"import", "prices", "-", "--replace"}, flags...)...)
	}
	good := rowsOf("good", 100)
	night(good).mustSay(t, 0, "100 pairs after")
	night(rowsOf("bad", 40), "--json").mustSay(t, 0, "warning", "from 100 pairs to 40", `"kept_as":"`+safetyCopy, `"safety_copy":{`)
	second := night(rowsOf("worse", 1), "--config", config)
	second.mustSay(t, 0, "warning", "100 pairs remains", "--yes --config ")
	s.expectRows(safetyCopy, good)
	for _, format := range []string{"table", "json"} {
		s.runUntil(func(r result) bool { return strings.Contains(r.stdout, "bucket replace prices --with "+safetyCopy) }, "status", "-o", format)
	}
	s.paste(second.stderr, "bucket replace")
	s.expectRows("prices", good)
	s.expectNoCopy()

	night(rowsOf("bad", 1)).mustSay(t, 0, "warning")
	night(good).mustSay(t, 0, "deleted the safety copy")
	s.expectNoCopy()

	s.must(rowsOf("restored", 50), "import", safetyCopy, "-", "--create") // an ordinary bucket, as after a restore
	bad := night(rowsOf("bad", 1))
	s.expectRows(safetyCopy, good)
	s.paste(bad.stderr, "bucket delete")
	s.expectNoCopy()

	night(good).mustSay(t, 0, "100 pairs after")
	night(rowsOf("small", 1), "--keep-as", "kept").mustSay(t, 0, "1 pair after")
	s.expectNoCopy()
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
