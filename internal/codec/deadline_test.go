package codec

import (
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

func TestADeadlineIsRecoveredFromItsRemainder(t *testing.T) {
	t.Parallel()
	const first = 1_800_000_000_000
	for deadline := int64(first); deadline <= first+remainderMask; deadline++ {
		for drift, want := range map[int64]int64{-10_001: 0, -10_000: deadline, 3: deadline, 10_000: deadline, 10_001: 0} {
			if got := DeadlineNear(time.UnixMilli(deadline+drift), remainderOf(deadline)); got != want {
				t.Fatalf("deadline %d with a drift of %d ms: got %d, want %d", deadline, drift, got, want)
			}
		}
	}
}

func TestACommandHasTheRemainderOfADeadline(t *testing.T) {
	t.Parallel()
	changes := []kv.Change{{Key: "a", Do: kv.ChangeSet, Type: kv.TypeHash}, {Key: "b", Do: kv.ChangeTTL, TTL: kv.MaxTTL, Deadline: remainderMask + 6}}
	w, err := DecodeWrite(AppendChange(nil, Origin{}, 1, changes))
	if err != nil {
		t.Fatal(err)
	}
	w.Next()
	w.Next()
	if w.TTL != kv.MaxTTL || w.Remainder != 7 || w.Err() != nil {
		t.Errorf("TTL %v, remainder %d, error %v; want %v and 7", w.TTL, w.Remainder, w.Err(), kv.MaxTTL)
	}
}
