package requests

import (
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// askShared serves a request of several calls, checks their values, and returns how many items each has got.
func askShared(t *testing.T, s *Server, values map[string][]byte, calls ...[]string) (counts []int) {
	t.Helper()
	for key, value := range values {
		ask(t, s, set(kv.Pair{Key: key, Value: value}))
	}
	q := wire.Request{Op: wire.OpGet, Epoch: s.cfg.Peers.Map().Epoch, Bucket: 1}
	for _, keys := range calls {
		q.Parts = append(q.Parts, wire.Part{Shard: 1, Keys: keys})
	}
	b, err := s.Serve(t.Context(), wire.MethodParts, q.Append(nil))
	testkit.Must(t, err)
	if len(b) > 1<<20 || s.cfg.Answers.Used() != 0 || s.readers.Load() != 0 {
		t.Errorf("an answer of %d bytes leaves %d reserved, and %d readers", len(b), s.cfg.Answers.Used(), s.readers.Load())
	}
	a, err := wire.DecodeAnswer(b)
	testkit.Must(t, err)
	for i := range a.Parts {
		items := wire.ReadItems(&a.Parts[i])
		counts = append(counts, items.Count())
		for _, key := range calls[i][:items.Count()] {
			if value, _, _ := items.Next(); !bytes.Equal(value, values[key]) {
				t.Errorf("call %d has a wrong value for %q", i, key)
			}
		}
	}
	return counts
}

func TestOnlyLargePartsOfASharedReadAreCutShort(t *testing.T) {
	s, _ := serving(t, nil)
	values := map[string][]byte{"s": {1}, "m": make([]byte, 200<<10)}
	got := askShared(t, s, values, [][]string{{"s"}, {"m", "m"}, {"m"}, {"m"}, {"m"}, {"s", "s"}}...)
	if want := []int{1, 1, 1, 1, 0, 2}; !slices.Equal(got, want) {
		t.Errorf("the calls got %v items, want %v", got, want)
	}
}

// slowReplica makes the first part of a read slow, and holds the second until a third has been read.
type slowReplica struct {
	*fakeReplica
	t     *testing.T
	parts atomic.Int32
	third chan struct{}
}

func (r *slowReplica) CountRead(int) {
	switch r.parts.Add(1) {
	case 1:
		time.Sleep(2 * minSectionTime)
	case 2:
		select {
		case <-r.third:
		case <-time.After(testkit.Limit):
			r.t.Error("the parts are read one after the other")
		}
	case 3:
		close(r.third)
	}
}

func TestASlowSharedReadUsesIdleProcessors(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	for _, size := range []int{10, 20_000} {
		s, r := serving(t, nil)
		slow := &slowReplica{fakeReplica: r, t: t, third: make(chan struct{})}
		s.cfg.Replicas = fakeReplicas{1: slow}
		values, calls := make(map[string][]byte), make([][]string, 9)
		for i := range calls {
			key := fmt.Sprint(i)
			values[key], calls[i] = bytes.Repeat([]byte(key), size), slices.Repeat([]string{key}, 50)
		}
		if got := askShared(t, s, values, calls...); size == 10 && slices.Min(got) != 50 {
			t.Errorf("the calls got %v items, want 50 each", got)
		}
	}
}

func TestAFollowerJudgesDiskReadsPerCall(t *testing.T) {
	const limit = 2 * maxNearDiskReads // half of the keys are on disk
	for _, c := range []struct {
		calls, keys int
		accepted    bool
	}{{1, limit - 1, true}, {1, limit, false}, {10, limit - 1, true}, {10, limit, false}} {
		var accepted atomic.Bool // a follower that accepts a read asks the leader for its index
		s, r := serving(t, func(byte) ([]byte, error) {
			accepted.Store(true)
			return nil, errors.New("no answer")
		})
		r.leader = "n2"
		s.diskShare = func(*fsm.Data) float64 { return 0.5 }
		q := get(slices.Repeat([]string{"a"}, c.keys)...)
		q.Nearby, q.Parts = true, slices.Repeat(q.Parts, c.calls)
		ask(t, s, q)
		if got := accepted.Load(); got != c.accepted {
			t.Errorf("%d calls of %d keys were accepted: %v, want %v", c.calls, c.keys, got, c.accepted)
		}
	}
}
