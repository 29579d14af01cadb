package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

func testPrefixes(t *testing.T, s *site) {
	var input strings.Builder
	var want []string
	for i := range 2500 {
		fmt.Fprintf(&input, "{\"key\":\"other/%d\",\"value\":\"%d\"}\n", i, i)
		if i%25 == 0 {
			want = append(want, fmt.Sprintf("some/%04d", i))
			fmt.Fprintf(&input, "{\"key\":%q,\"value\":\"%d\"}\n", want[i/25], i)
		}
	}
	sorted := strings.Join(want, "\n") + "\n"
	s.must(input.String(), "set-many", "prefixes", "--create")
	for _, way := range [][]string{nil, {"--through"}, {"--read", "lease"}} {
		args := append([]string{"keys", "prefixes", "--prefix", "some/"}, way...)
		whole := s.must("", args...)
		if got := strings.Join(sortedLines(whole), ""); got != sorted {
			t.Errorf("%q: got %q", way, got)
		}
		s.expect(0, sorted, append(args, "--sorted")...)
		s.expect(0, "some/0000\nsome/0025\n", append(args, "--sorted", "--limit", "2")...)
		s.expect(0, "100\n", append([]string{"count", "prefixes", "--prefix", "some/"}, way...)...)
		r := s.run("", append(args, "--limit", "30")...)
		cursor, _ := strings.CutSuffix(strings.TrimPrefix(r.stderr, "continue with --cursor "), "\n")
		if rest := s.must("", append(args, "--cursor", cursor)...); r.stdout+rest != whole || strings.Count(r.stdout, "\n") != 30 {
			t.Errorf("%q: got %q, then from %q %q, want the same as at once", way, r.stdout, cursor, rest)
		}
	}
	s.expect(0, "2600\n", "count", "prefixes")
	s.run("", "keys", "prefixes", "--sorted", "--cursor", "1").mustFail(t, exitcode.Misused, "--cursor works only in hash order")

	s.expect(0, "copied 100 keys\n", "copy", "prefixes", "copied", "--prefix", "some/", "--create")
	s.expect(0, "copied 100 keys\n", "copy", "copied", "again", "--create", "--to-config", filepath.Join(defaultDir, clientFile))
	s.expect(0, sorted, "keys", "again", "--sorted")
	s.expect(0, "25", "get", "again", "some/0025")
	s.run("", "copy", "prefixes", "nowhere").mustFail(t, exitcode.Failed, "hint: use --create to create it")
	s.run("", "copy", "prefixes", "prefixes").mustFail(t, exitcode.Misused, "the same bucket")

	s.run("prefixes\n", "delete-many", "prefixes", "--prefix", "some/").mustFail(t, exitcode.Misused, "--yes is required")
	s.expect(0, "deleted 100 keys\n", "delete-many", "prefixes", "--prefix", "some/", "--yes")
	s.expect(0, `{"applied":0}`+"\n", "delete-many", "prefixes", "--prefix", "some/", "--yes", "--json")
	s.expect(0, "2500\n", "count", "prefixes")
}

func TestDeletingByPrefixIsUsedRightly(t *testing.T) {
	for _, c := range []struct {
		args []string
		says string
	}{
		{[]string{"b", "k", "--prefix", "p"}, "takes BUCKET alone, got 2 arguments"},
		{[]string{"--prefix", "p"}, "takes BUCKET alone, got 0 arguments"},
		{[]string{"b", "--prefix", "", "--yes"}, "--prefix is empty"},
		{[]string{"b"}, "KEY is missing"},
	} {
		runHere(t, nil, append([]string{"delete-many"}, c.args...)...).mustFail(t, exitcode.Misused, c.says)
	}
}
