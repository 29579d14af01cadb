package values

import (
	"strings"
	"testing"
)

// TestManyStars: the time for a pattern with many stars is bounded by the product of the lengths.
func TestManyStars(t *testing.T) {
	const size = 2000
	pattern := []byte(strings.Repeat("a*", size))
	for last, want := range map[string]bool{"a": true, "b": false} {
		if got := Matches(append(pattern, last...), []byte(strings.Repeat("a", 2*size))); got != want {
			t.Errorf("%d stars before %q: %v", size, last, got)
		}
	}
}

func TestPatterns(t *testing.T) {
	for _, c := range []struct {
		pattern, prefix string
		yes, no         []string
	}{
		{"*", "", []string{"", "a"}, nil},
		{"user:*", "user:", []string{"user:", "user:1"}, []string{"user", "users:1"}},
		{"a?c", "a", []string{"abc"}, []string{"ac", "abbc"}},
		{"[a-c]x[^0-9]", "", []string{"bxy"}, []string{"dxy", "bx1", "bx"}},
		{`a\*b`, "a*b", []string{"a*b"}, []string{"acb"}},
		{"*a*b", "", []string{"ab", "xaxxb", "aab"}, []string{"ba", "aba"}},
		{"[c-a]", "", []string{"b"}, []string{"d"}},
		{`[\]x]`, "", []string{"]", "x"}, []string{`\`}},
		{"[ab", "", []string{"a"}, []string{"c", "[ab"}},
		{"", "", []string{""}, []string{"a"}},
	} {
		if got := string(LiteralPrefix([]byte(c.pattern))); got != c.prefix {
			t.Errorf("%s begins with %q, want %q", c.pattern, got, c.prefix)
		}
		for _, key := range c.yes {
			if !Matches([]byte(c.pattern), []byte(key)) {
				t.Errorf("%s does not match %q", c.pattern, key)
			}
		}
		for _, key := range c.no {
			if Matches([]byte(c.pattern), []byte(key)) {
				t.Errorf("%s matches %q", c.pattern, key)
			}
		}
	}
}
