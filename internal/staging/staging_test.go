package staging

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/exitcode"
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
		name := newName(target, began)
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
		if got := deleteCommand(name); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestPrintedCommandsSelectTheCluster(t *testing.T) {
	var got strings.Builder
	w := &terminal.Output{Writer: &got, Typed: "./kv", ClusterFlags: " --context prod"}
	printCommand(w, deleteCommand("a"))
	printCommand(w, deleteCommand("-a"))
	if want := "  ./kv bucket delete a --yes --context prod\n  ./kv --context prod bucket delete --yes -- -a\n"; got.String() != want {
		t.Errorf("got %q, want %q", &got, want)
	}
}

func TestAnUnknownSwapIsNotSimplyRepeated(t *testing.T) {
	for swaps, want := range map[bool]string{false: "Repeat the command", true: "could swap them back"} {
		got, _ := errors.AsType[exitcode.Hinted](hintSwitch(kv.ErrUnknown, "next", swaps))
		if !strings.Contains(got.Hint, want) {
			t.Errorf("got the hint %q, want %q", got.Hint, want)
		}
	}
}
