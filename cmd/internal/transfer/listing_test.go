package transfer

import "testing"

func TestAPageIsCutBetweenHashes(t *testing.T) {
	hash := func(key string) uint64 { return uint64(key[0]) }
	pg := Page{Keys: []string{"a1", "b1", "b2", "b3", "c1"}, Next: 1000}
	for _, c := range []struct {
		n, keys, next uint64
	}{
		{1, 1, 'b'}, {2, 4, 'c'}, {4, 4, 'c'}, {5, 5, 1000}, {9, 5, 1000},
	} {
		if got := pg.Cut(c.n, hash); uint64(len(got.Keys)) != c.keys || got.Next != c.next {
			t.Errorf("%d: got %q and %d, want %d keys and %d", c.n, got.Keys, got.Next, c.keys, c.next)
		}
	}
	pg = Page{Keys: []string{"a1", "a2"}, Next: 0}
	if got := pg.Cut(1, hash); len(got.Keys) != 2 || got.Next != 0 {
		t.Errorf("got %q and %d, want both keys, which have one hash, and the end", got.Keys, got.Next)
	}
}
