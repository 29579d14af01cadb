package access

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// noMap stands for the peers of a node that has not joined its cluster.
type noMap struct{ peers }

func (noMap) Map() *sharding.Map { return nil }

func TestNoSecretIsWrongBeforeTheNodeHasJoined(t *testing.T) {
	c := New(Config{Peers: noMap{newMetaGroup(t)}, Dir: newDir(false), Logger: slog.New(slog.DiscardHandler)})
	if _, err := c.Authenticate(t.Context(), "ann", "secret"); !errors.Is(err, kv.ErrUnavailable) {
		t.Errorf("got %v, want %v", err, kv.ErrUnavailable)
	}
}
