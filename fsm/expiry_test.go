package fsm

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// tick applies an entry that only advances the shard's time.
func tick(t tb, d *Data, now uint64) { runAt(t, d, now, codec.AppendSweep(nil, 0)) }

func setFor(t tb, d *Data, now uint64, ttl time.Duration, key, value string) {
	t.Helper()
	r := runAt(t, d, now, codec.AppendSetFor(nil, codec.Origin{}, 1, ttl, []kv.Pair{{Key: key, Value: []byte(value)}}))
	wantResult(t, "set "+key, r, 0, nil)
}

// TestPairsExpire follows keys over time. Only the time of applied entries counts.
func TestPairsExpire(t *testing.T) {
	d := leading(t, openMem(t), 1)
	setFor(t, d, 1000, 50*time.Millisecond, "a", "1")                        // entry 2
	wantResult(t, "add", runAt(t, d, 1010, add(codec.Origin{}, 5)), 5, nil)  // 3
	setFor(t, d, 1010, 50*time.Millisecond, "n", "7")                        // 4
	wantResult(t, "add", runAt(t, d, 1020, add(codec.Origin{}, 5)), 12, nil) // 5: keeps the expiry
	wantLook := func(now uint64, want ...string) {
		t.Helper()
		tick(t, d, now)
		if got := look(t, d, 1, "a", "n"); !slices.Equal(got, want) {
			t.Errorf("at %d the keys are %q, want %q", now, got, want)
		}
		var present []string
		for i, key := range []string{"a", "n"} {
			if want[i] != "-" {
				present = append(present, key)
			}
		}
		keys, _, err := listed(d, Listing{Bucket: 1, MaxKeys: 10, MaxBytes: 100})
		slices.Sort(keys)
		if err != nil || !slices.Equal(keys, present) {
			t.Errorf("at %d the list is %q, %v, want %q", now, keys, err, present)
		}
	}
	wantLook(1050, "1@2", "12@5")
	wantLook(1051, "-", "12@5")
	wantLook(1060, "-", "12@5")
	wantLook(1061, "-", "-")
	wantLook(1000, "-", "-") // the time of a shard never goes back
	wantResult(t, "add to what has ended", runAt(t, d, 1062, add(codec.Origin{}, 5)), 5, nil)
	wantLook(9999, "-", "5@11")
	swap := codec.AppendSwap(nil, codec.Origin{}, 1, 0, kv.Pair{Key: "a", Value: []byte("2")})
	wantResult(t, "swap of what has ended", runAt(t, d, 9999, swap), 13, nil)
}

// sweepAll lets time pass until no expiry is left, as a leader would, and returns how many entries that took.
func sweepAll(t tb, d *Data, rows uint32) (entries int) {
	t.Helper()
	for ; d.Due() != NoEnd; entries++ {
		wantResult(t, "sweep", runAt(t, d, max(d.Time(), d.Due()), codec.AppendSweep(nil, rows)), 0, nil)
		if entries > 100_000 {
			t.Fatalf("the next sweep is due at %d, the time is %d", d.Due(), d.Time())
		}
	}
	return entries
}

// TestSweepsLeaveNothing: whatever is written over pairs that expire, sweeps remove exactly what has expired,
// and every row that was kept for that.
func TestSweepsLeaveNothing(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	random := rand.New(rand.NewPCG(1, 2))
	var lasting []string
	for i := range 2000 {
		key := fmt.Sprintf("key-%d", random.IntN(500))
		now := d.Time() + random.Uint64N(100)
		if i%5 == 0 {
			runAt(t, d, now, codec.AppendSweep(nil, 1+uint32(i%20)))
			continue
		}
		lasting = slices.DeleteFunc(lasting, func(k string) bool { return k == key })
		switch random.IntN(4) {
		case 0:
			runAt(t, d, now, codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: key}}))
			lasting = append(lasting, key)
		case 1:
			runAt(t, d, now, codec.AppendDelete(nil, codec.Origin{}, 1, []string{key}))
		default:
			setFor(t, d, now, time.Duration(1)<<random.IntN(36), key, "v")
		}
	}
	sweepAll(t, d, 7)
	slices.Sort(lasting)
	keys, _, err := listed(d, Listing{Bucket: 1, MaxKeys: 1000, MaxBytes: 1 << 20})
	slices.Sort(keys)
	if err != nil || !slices.Equal(keys, lasting) {
		t.Errorf("%d keys are left (%v), want %d", len(keys), err, len(lasting))
	}
	if rows := dump(t, s); len(rows) != len(lasting)+1 {
		t.Errorf("the store has %d rows, want %d pairs and the record", len(rows), len(lasting))
	}
}

// TestProlongedPairsLeaveFewRows extends a session by half an hour with every request.
func TestProlongedPairsLeaveFewRows(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	maxRows := 0
	for now := uint64(0); now < uint64(3*time.Hour/time.Millisecond); now += 1000 {
		setFor(t, d, now, 30*time.Minute, "session", "v")
		if d.Due() <= now {
			runAt(t, d, now, codec.AppendSweep(nil, 100))
		}
		if now%60_000 == 0 {
			maxRows = max(maxRows, len(rowsOf(t, s, 1, layout.TagExpiry)))
		}
	}
	if maxRows > 20 {
		t.Errorf("an end has up to %d rows, want at most 20", maxRows)
	}
	if entries := sweepAll(t, d, 100); entries > 40 {
		t.Errorf("the end took %d entries", entries)
	}
}

// TestDueSurvivesARestart: the next sweep is known from the rows.
func TestDueSurvivesARestart(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	if d.Due() != NoEnd {
		t.Fatalf("a sweep is due at %d in an empty shard", d.Due())
	}
	setFor(t, d, 100, time.Second, "a", "1")
	setFor(t, d, 100, time.Minute, "b", "1")
	want := d.Due()
	if want > 1101 || want <= 100 {
		t.Errorf("a sweep is due at %d for an end at 1101", want)
	}
	if err := s.Flush(); err != nil {
		t.Fatal(err)
	}
	if err := d.load(); err != nil || d.Due() != want {
		t.Errorf("loaded, a sweep is due at %d, %v, want %d", d.Due(), err, want)
	}
}
