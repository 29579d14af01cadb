package loadname

import (
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/kv"
)

func FuzzLoadNames(f *testing.F) {
	for _, target := range []string{"prices", "a.load-b", strings.Repeat("x", 255), strings.Repeat("€", 85)} {
		f.Add(target)
	}
	began := time.Date(2027, 1, 2, 3, 4, 5, 0, time.FixedZone("east", 3600))
	f.Fuzz(func(t *testing.T, target string) {
		if kv.CheckBucketName(target) != nil {
			return
		}
		name := New(target, began)
		if load := Parse(name); load == nil || !load.Began.Equal(began) || kv.CheckBucketName(name) != nil {
			t.Errorf("%q: got %+v, want a valid name of a load that began at %v", name, load, began)
		}
	})
}

func TestOtherBucketsAreNoLoads(t *testing.T) {
	if got := Find([]string{"a", "a.load-1", "a.load-20271302T030405Z-9f3c01ab", "a.load-20270102T030405Z-9f3c01ab-kept"}); got != nil {
		t.Errorf("got %+v, want none", got)
	}
}

func TestCommandsQuoteNames(t *testing.T) {
	for name, want := range map[string]string{
		"prices":  "manykv bucket delete prices --yes",
		"it's $x": `manykv bucket delete 'it'\''s $x' --yes`,
		"-a":      "manykv bucket delete --yes -- -a",
	} {
		if got := DeleteCommand(name); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestPrintedCommandsSelectTheCluster(t *testing.T) {
	var got strings.Builder
	w := &terminal.Output{Writer: &got, Typed: "./kv", ClusterFlags: " --context prod"}
	PrintCommand(w, DeleteCommand("a"))
	PrintCommand(w, DeleteCommand("-a"))
	if want := "  ./kv bucket delete a --yes --context prod\n  ./kv --context prod bucket delete --yes -- -a\n"; got.String() != want {
		t.Errorf("got %q, want %q", &got, want)
	}
}

// Release 1.5.0 kept replaced contents under these names. Imports and restores would delete a load.
func TestSafetyCopiesAreNotLoads(t *testing.T) {
	if got := Find([]string{"prices.load-safety-copy", strings.Repeat("x", maxTargetBytes) + ".load-0123abcd-safety-copy"}); got != nil {
		t.Errorf("got the loads %+v, want none", got)
	}
}
