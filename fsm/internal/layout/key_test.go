package layout

import "testing"

func TestSuccessor(t *testing.T) {
	for _, c := range []struct{ prefix, want string }{
		{"\x00\x00", "\x00\x01"}, {"a", "b"}, {"a\xff\xff", "b"}, {"\x00\xff", "\x01"}, {"\xff", ""}, {"", ""},
	} {
		if got := Successor([]byte(c.prefix)); string(got) != c.want {
			t.Errorf("after %q comes %q, want %q", c.prefix, got, c.want)
		}
	}
}
