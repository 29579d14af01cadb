package workload

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

func TestSharedVersionsAreJudged(t *testing.T) {
	w := &Watching{}
	one, other := w.newChains(), w.newChains()
	for i, step := range []struct {
		watcher *chains
		version uint64
		value   string
		want    error
	}{
		{one, 5, "1", nil},
		{one, 5, "1", nil},
		{other, 7, "2", nil},
		{other, 9, "2", nil},
		{one, 5, "3", errSharedVersion},
		{one, 7, "4", errSharedVersion},
	} {
		e := kv.Event{Kind: kv.EventSet, Key: contendedKey, Item: kv.Item{Version: step.version, Value: []byte(step.value)}}
		if err := step.watcher.take(&client.Event{Event: e}); !errors.Is(err, step.want) {
			t.Errorf("event %d: got %v, want %v", i, err, step.want)
		}
	}
}
