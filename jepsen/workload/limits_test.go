package workload

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/kv"
)

func TestItemsAreJudged(t *testing.T) {
	key := ownKey{name: "k", size: 100, tried: 1, floor: 1, floorDays: 2, triedDays: 3}
	value := key.value(1)
	for what, c := range map[string]struct {
		item  *kv.Item
		right bool
	}{
		"the acknowledged TTL":       {&kv.Item{Value: value, TTL: 2*day - time.Minute}, true},
		"a TTL in doubt":             {&kv.Item{Value: value, TTL: 3 * day}, true},
		"an older TTL":               {&kv.Item{Value: value, TTL: day}, false},
		"no TTL":                     {&kv.Item{Value: value}, false},
		"a TTL that was not applied": {&kv.Item{Value: value, TTL: 4 * day}, false},
		"a truncated value":          {&kv.Item{Value: value[:99], TTL: 2 * day}, false},
		"no value":                   {nil, false},
	} {
		k := key
		if err := k.isItem(c.item); (err == nil) != c.right {
			t.Errorf("%s: got error %v, want valid: %v", what, err, c.right)
		}
	}
	if deleted := (ownKey{name: "k", size: 100}); deleted.isItem(&kv.Item{Value: value}) == nil {
		t.Error("a value was accepted that was deleted, or not applied")
	}
}

func TestAnswersToChangesAreJudged(t *testing.T) {
	for what, c := range map[string]struct {
		err   error
		do    kv.ChangeKind
		over  int // bytes beyond the limit
		right bool
	}{
		"applied at the limit":     {nil, kv.ChangeTTL, 0, true},
		"refused at the limit":     {kv.ErrTooLarge, kv.ChangeTTL, 0, false},
		"applied beyond the limit": {nil, kv.ChangeNothing, 1, false},
		"refused beyond the limit": {kv.ErrTooLarge, kv.ChangeDelete, 1, true},
		"no space for a TTL":       {kv.ErrNoSpace, kv.ChangeTTL, 0, true},
		"no space for a deletion":  {kv.ErrNoSpace, kv.ChangeDelete, 0, false},
		"a deletion in doubt":      {kv.ErrUnknown, kv.ChangeDelete, 0, true},
		"a conflict":               {kv.ErrConflict, kv.ChangeTTL, 0, false},
	} {
		err := checkAnswer(c.err, writeOutcomes(c.err, 1)[0], c.do, kv.MaxTouchedBytes+c.over)
		if (err == nil) != c.right || tolerated(err) {
			t.Errorf("%s: got error %v, want valid: %v", what, err, c.right)
		}
	}
}

func TestTornChangesAreSeen(t *testing.T) {
	for _, c := range []struct {
		versions []uint64 // the versions that reads of the two keys return in turn; 1: unchanged, 0: deleted
		want     error
	}{
		{[]uint64{1, 1, 1, 2, 2, 2}, nil},
		{[]uint64{1, 1, 0, 0}, nil},
		{[]uint64{1, 1, 2, 1}, errTorn},
		{[]uint64{1, 0, 1, 0}, errTorn},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			left := slices.Clone(c.versions)
			read := func(context.Context, []string) ([]*kv.Item, error) {
				item := &kv.Item{Version: left[0]}
				left = left[1:]
				if len(left) == 0 {
					cancel()
				}
				if item.Version == 0 {
					item = nil
				}
				return []*kv.Item{item}, nil
			}
			if err := observe(ctx, read, &ownKey{version: 1}, &ownKey{version: 1}); !errors.Is(err, c.want) {
				t.Errorf("versions %v: got %v, want %v", c.versions, err, c.want)
			}
		})
	}
}
