package loads

import (
	"errors"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/kv"
)

func TestMinPairs(t *testing.T) {
	for text, want := range map[string]int64{"0": 0, "5000": 5000, "0%": 0, "90%": 901, "99.5%": 996, "0.01%": 1, "100%": 1001} {
		if m, err := ParseMinPairs(text); err != nil || !m.IsSet() || m.required(1001) != want {
			t.Errorf("%s of 1001: got %d, %v, want %d", text, m.required(1001), err, want)
		}
	}
	for _, text := range []string{"", "%", "-1", "0.9", "1e3", "5,000", "100.01%", "90 %", "1.234%", "9223372036854775808"} {
		if _, err := ParseMinPairs(text); err == nil || !strings.HasPrefix(err.Error(), "want a ") {
			t.Errorf("%q: got %v, want an error that says what is allowed", text, err)
		}
	}
}

func FuzzParseMinPairs(f *testing.F) {
	for _, text := range []string{"5000", "90%", "99.95%", "999999999999999999", "101%"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		m, err := ParseMinPairs(text)
		if got := m.required(1000); err == nil && (got < 0 || strings.HasSuffix(text, "%") && got > 1000) {
			t.Errorf("%q: got a minimum of %d for 1000 old pairs", text, got)
		}
	})
}

func TestWhatBecomesOfTheSafetyCopy(t *testing.T) {
	for _, c := range []struct {
		name          string
		before, after int64
		earlier       *Count
		want          copyAction
	}{
		{"exactly half", 100, 50, nil, noCopy},
		{"less than half", 101, 50, nil, makeCopy},
		{"an empty bucket", 0, 0, nil, noCopy},
		{"the same bad file again", 1, 1, &Count{Pairs: 100}, leaveCopy},
		{"a worse file", 40, 1, &Count{Pairs: 100}, leaveCopy},
		{"a less truncated file", 1, 89, &Count{Pairs: 100}, leaveCopy},
		{"a good file", 1, 90, &Count{Pairs: 100}, deleteCopy},
		{"a bad file, after the bucket has shrunk a little for good", 88, 1, &Count{Pairs: 100}, makeCopy},
		{"a bad file, and an outdated copy", 95, 1, &Count{Pairs: 100}, makeCopy},
		{"a bad file that exceeds an outdated copy", 1000, 200, &Count{Pairs: 100}, makeCopy},
	} {
		if got := chooseAction(c.before, c.after, c.earlier); got != c.want {
			t.Errorf("%s: got action %d, want %d", c.name, got, c.want)
		}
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
