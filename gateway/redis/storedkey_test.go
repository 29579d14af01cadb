package redis

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestKeys(t *testing.T) {
	for _, c := range []struct{ redis, ours string }{
		{"user:1", "user:1"},
		{"é€😀\x00\n", "é€😀\x00\n"},
		{"\xff", "\xee\x83\xbf"},                                 // U+E0FF
		{"a\xc3b", "a\xee\x83\x83b"},                             // U+E0C3: an incomplete character
		{"\xee\x82\x80", "\xee\x83\xae\xee\x82\x82\xee\x82\x80"}, // U+E080 itself
		{"\ue07f\ue100", "\ue07f\ue100"},
		{"", ""},
	} {
		if got := string(appendKey(nil, []byte(c.redis))); got != c.ours {
			t.Errorf("%q is %q, want %q", c.redis, got, c.ours)
		}
		if got := redisKey(c.ours); got != c.redis {
			t.Errorf("%q is Redis's %q, want %q", c.ours, got, c.redis)
		}
	}
}

// FuzzKeys: every key has a unique stored form that converts back to it, and the prefix of a search is never too long.
func FuzzKeys(f *testing.F) {
	for _, seed := range []string{"user:1", "é€😀", "\xff\xfe", "a\xc3", "\ue080\ue0ff", "\xf0\x9f\x98", "\xc3\xc3\xc3\xc3\xa9"} {
		f.Add([]byte(seed), 2)
	}
	f.Fuzz(func(t *testing.T, key []byte, cut int) {
		ours := string(appendKey(nil, key))
		if !utf8.ValidString(ours) || redisKey(ours) != string(key) {
			t.Fatalf("%q is %q, which is %q", key, ours, redisKey(ours))
		}
		if isPlain(key) != (ours == string(key)) {
			t.Errorf("%q is %q", key, ours)
		}
		if cut < 0 || cut > len(key) {
			return
		}
		if prefix := keyPrefix(key[:cut]); !strings.HasPrefix(ours, prefix) {
			t.Errorf("%q does not begin with %q, the prefix of %q", ours, prefix, key[:cut])
		}
	})
}
