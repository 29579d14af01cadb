package loads

import (
	"cmp"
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

func TestWhichSizesAreRefused(t *testing.T) {
	const cut = "line 9 of a.csv"
	empty, half := kv.ReplaceOptions{AllowEmpty: true}, MinPairs{text: "50%", share: wholeShare / 2}
	for _, c := range []struct {
		before, after int64
		o             Options
		want          error
		hint          string
	}{
		{1000, 900, Options{}, nil, ""},
		{1000, 899, Options{}, ErrTooFew, "--min-pairs 899"},
		{9, 8, Options{}, ErrTooFew, "--min-pairs 8"},
		{1, 1, Options{}, nil, ""},
		{0, 1, Options{}, nil, ""},
		{1000, 500, Options{MinPairs: half}, nil, ""},
		{1000, 0, Options{}, ErrEmpty, "--allow-empty to replace the bucket anyway"},
		{1000, 0, Options{ReplaceOptions: empty}, nil, ""},
		{1000, 1, Options{ReplaceOptions: empty}, ErrTooFew, "--min-pairs 1"},
		{1000, 0, Options{ReplaceOptions: empty, MinPairs: half}, ErrTooFew, "--min-pairs 0"},
		{1000, 1000, Options{unterminated: cut}, nil, ""},
		{1000, 999, Options{unterminated: cut}, ErrTooFew, "use --accept truncated"},
		{1000, 999, Options{unterminated: cut, MinPairs: half}, ErrTooFew, "use --accept truncated"},
		{1000, 600, Options{unterminated: cut}, ErrTooFew, "use --accept truncated --min-pairs 600"},
	} {
		err := c.o.checkSize(cmp.Or(c.o.MinPairs, usualMinimum), &Summary{Before: &Count{Pairs: c.before}, After: &Count{Pairs: c.after}})
		if hinted, _ := errors.AsType[exitcode.Hinted](err); !errors.Is(err, c.want) || !strings.HasSuffix(hinted.Hint, c.hint) {
			t.Errorf("%d to %d pairs with %+v: got %v and the hint %q, want %v and %q", c.before, c.after, c.o, err, hinted.Hint, c.want, c.hint)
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
