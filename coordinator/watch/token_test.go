package watch

import (
	"slices"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
)

// Without times, a token has the form that released programs read and write.
func TestTokensHaveGoldenText(t *testing.T) {
	for token, parts := range map[string][]wire.WatchPart{
		"AQAAAAAAAAAHAgUG":    {{Shard: 1, After: 5}, {Shard: 2, After: 6}},
		"AQAAAAAAAAAHAgUGAAk": {{Shard: 1, After: 5}, {Shard: 2, After: 6, Time: 9}},
	} {
		w := Watcher{deliveredOf: 7, delivered: parts}
		if got := w.Token(); got != token {
			t.Errorf("%v: got the token %s, want %s", parts, got, token)
		}
		if bucket, got, err := decodeToken(token); err != nil || bucket != 7 || !slices.Equal(got, parts) {
			t.Errorf("%s: got %v, %v, want %v", token, got, err, parts)
		}
	}
}
