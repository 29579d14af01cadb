package fsm

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/internal/testkit"
)

// hashLater calls HashAt, and returns a function that waits for the result.
func hashLater(ctx context.Context, d *Data, index uint64) func() (StateHash, error) {
	var h StateHash
	done := make(chan error)
	go func() {
		var err error
		h, err = d.HashAt(ctx, index, time.Minute)
		done <- err
	}()
	synctest.Wait()
	return func() (StateHash, error) {
		err := <-done
		return h, err
	}
}

func TestHashAtEndsABatchAtItsIndex(t *testing.T) {
	// Raft has used index 4.
	entries := []Entry{set(2, 1, "a", "1"), set(3, 1, "b", "2"), set(5, 1, "a", "3"), del(6, 1, "b")}
	for _, buffer := range []int64{0, 1} {
		for index, applied := range map[uint64]int{2: 1, 3: 2, 4: 3, 6: 4} {
			synctest.Test(t, func(t *testing.T) {
				idle, busy := leading(t, openMem(t), 1), leading(t, openCached(t, 0, buffer), 1)
				result := hashLater(t.Context(), busy, index)
				mustApply(t, busy, entries...)
				mustApply(t, idle, entries[:applied]...)
				want := hashOf(t, idle)
				if got, err := result(); got != want || err != nil {
					t.Errorf("index %d: got %+v, %v, want %+v", index, got, err, want)
				}
				if got, err := idle.HashAt(t.Context(), want.Index, 0); got != want || err != nil {
					t.Errorf("idle at index %d: got %+v, %v, want %+v", want.Index, got, err, want)
				}
				mustApply(t, idle, entries[applied:]...)
				if got, want := hashOf(t, busy), hashOf(t, idle); got != want {
					t.Errorf("after index %d: got %+v, want %+v", index, got, want)
				}
			})
		}
	}
}

func TestHashAtEndsWithoutItsIndex(t *testing.T) {
	restore := func(entries ...Entry) func(*testing.T, *Store, context.CancelFunc) {
		return func(t *testing.T, s *Store, _ context.CancelFunc) {
			leader := leading(t, openMem(t), 1)
			mustApply(t, leader, entries...)
			testkit.Must(t, stage(t, s, 1, streamed(t, leader)))
			testkit.Must(t, s.Restore(1))
		}
	}
	for _, c := range []struct {
		name      string
		index     uint64
		meanwhile func(*testing.T, *Store, context.CancelFunc)
		want      error
		after     time.Duration
	}{
		{"it has passed", 0, nil, ErrMissedIndex, 0},
		{"it never comes", 5, nil, ErrMissedIndex, time.Minute},
		{"a snapshot skips it", 5, restore(set(6, 1, "a", "1")), ErrMissedIndex, 0},
		{"a snapshot has it", 5, restore(set(5, 1, "a", "1")), nil, 0},
		{"the caller leaves", 5, func(_ *testing.T, _ *Store, leave context.CancelFunc) { leave() }, context.Canceled, 0},
		{"the store closes", 5, func(t *testing.T, s *Store, _ context.CancelFunc) { closeStore(t, s) }, ErrClosed, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := openOn(t, vfs.NewMem())
			defer closeStore(t, s) // fails if an iterator is open
			d := leading(t, s, 1)
			ctx, leave := context.WithCancel(t.Context())
			defer leave()
			began := time.Now()
			result := hashLater(ctx, d, c.index)
			if c.meanwhile != nil {
				c.meanwhile(t, s, leave)
			}
			if _, err := result(); !errors.Is(err, c.want) || time.Since(began).Truncate(time.Second) != c.after {
				t.Errorf("%s: got %v after %v, want %v after %v", c.name, err, time.Since(began), c.want, c.after)
			}
			if d.request.Load() != nil || s.hasLongReaders() {
				t.Errorf("%s: the request remains", c.name)
			}
		})
	}
}
