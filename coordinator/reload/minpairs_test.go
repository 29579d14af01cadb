package reload

import (
	"cmp"
	"errors"
	"strings"
	"testing"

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
	empty, half := kv.ReplaceOptions{AllowEmpty: true}, "50%"
	for _, c := range []struct {
		before, after int64
		o             Options
		want          error
		details       TooFewError
	}{
		{1000, 900, Options{}, nil, TooFewError{}},
		{1000, 899, Options{}, ErrTooFew, TooFewError{Pairs: 899, Want: 900}},
		{9, 8, Options{}, ErrTooFew, TooFewError{Pairs: 8, Want: 9}},
		{1, 1, Options{}, nil, TooFewError{}},
		{0, 1, Options{}, nil, TooFewError{}},
		{1000, 500, Options{MinPairs: half}, nil, TooFewError{}},
		{1000, 0, Options{}, ErrEmpty, TooFewError{}},
		{1000, 0, Options{ReplaceOptions: empty}, nil, TooFewError{}},
		{1000, 1, Options{ReplaceOptions: empty}, ErrTooFew, TooFewError{Pairs: 1, Want: 900}},
		{1000, 0, Options{AllowEmpty: true, MinPairs: half}, ErrTooFew, TooFewError{Want: 500}},
		{1000, 1000, Options{Unterminated: cut}, nil, TooFewError{}},
		{1000, 999, Options{Unterminated: cut}, ErrTooFew, TooFewError{Pairs: 999, Want: 900, Truncated: true}},
		{1000, 999, Options{Unterminated: cut, MinPairs: half}, ErrTooFew, TooFewError{Pairs: 999, Want: 500, Truncated: true}},
		{1000, 600, Options{Unterminated: cut}, ErrTooFew, TooFewError{Pairs: 600, Want: 900, Truncated: true}},
	} {
		chosen, _ := MinPairsOf(c.o.ReplaceOptions)
		err := c.o.checkSize(cmp.Or(chosen, usualMinimum), Counts{Before: &Count{Pairs: c.before}, After: &Count{Pairs: c.after}}, c.before)
		var got TooFewError
		if few, ok := errors.AsType[*TooFewError](err); ok {
			got = TooFewError{Pairs: few.Pairs, Want: few.Want, Truncated: few.Truncated}
		}
		if !errors.Is(err, c.want) || got != c.details {
			t.Errorf("%d to %d pairs with %+v: got %v and %#v, want %v and %#v", c.before, c.after, c.o, err, got, c.want, c.details)
		}
	}
}
