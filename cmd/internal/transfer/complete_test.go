package transfer

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/cmd/internal/transfer/transfertest"
	"github.com/manykv/manykv/internal/records"
	"github.com/manykv/manykv/internal/testkit"
)

func TestACompleteTableLacksNoPart(t *testing.T) {
	for name, c := range map[string]struct{ content, says string }{
		"part-1.parquet":              {"", "part-1.parquet is empty"},
		"_temporary/0/part-1.parquet": {"b=2", "_temporary shows that a job"},
		"_SUCCESS":                    {"", ""},
	} {
		dir := t.TempDir()
		writeParts(t, dir, map[string]string{"part-0.parquet": "a=1", name: c.content})
		in, err := Config{Input: records.Options{Complete: true}}.OpenPairs(dir)
		if err == nil {
			in.Close()
		}
		if (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: got %v, want %q", name, err, c.says)
		}
	}
}

func TestACompleteDirectoryLeavesNothingOut(t *testing.T) {
	for _, link := range []string{"a -> missing", "a -> ..", "a -> sub"} {
		dir, m, state := t.TempDir(), transfertest.New(), loadState(t)
		lay(t, dir, link, "sub/b")
		for _, run := range []string{"the first run", "a run that resumes after the link"} {
			sum, err := Config{Input: records.Options{Complete: true}}.ImportDir(t.Context(), dir, m, state)
			testkit.Must(t, err)
			if err := sum.Failure(); err == nil || err.Error() != "1 link or device was left out" {
				t.Errorf("%s, %s: got %v, want a failure for the link", link, run, err)
			}
		}
	}
}
