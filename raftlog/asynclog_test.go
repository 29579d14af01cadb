package raftlog

import (
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testkit"
)

// slowStore takes a second for every write, or fails.
type slowStore struct {
	*raft.InmemStore
	fail error
}

func (s *slowStore) StoreLogs(logs []*raft.Log) error {
	time.Sleep(time.Second)
	if s.fail != nil {
		return s.fail
	}
	return s.InmemStore.StoreLogs(logs)
}

// heard has the arguments of all calls of Unsynced.
type heard struct {
	mu    sync.Mutex
	first []uint64
}

func (h *heard) unsynced(first uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.first = append(h.first, first)
}

func entriesAt(kind raft.LogType, indexes ...uint64) (all []*raft.Log) {
	for _, i := range indexes {
		all = append(all, &raft.Log{Index: i, Term: 1, Type: kind, Data: []byte{byte(i)}})
	}
	return all
}

func TestEarlyShowsWhatItStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, h := &slowStore{InmemStore: raft.NewInmemStore()}, &heard{}
		e := NewAsyncLog(store, func() bool { return true }, h.unsynced)
		began := time.Now()
		reused := entriesAt(raft.LogCommand, 1, 2)
		testkit.Must(t, e.StoreLogs(reused))
		synctest.Wait()             // they are being written
		reused[0].Data = []byte{99} // raft may reuse its entries, but not their bytes
		testkit.Must(t, e.StoreLog(entriesAt(raft.LogCommand, 3)[0]))
		if time.Since(began) != 0 {
			t.Errorf("a leader waited %v for its own log", time.Since(began))
		}
		var got raft.Log
		first, _ := e.FirstIndex()
		last, _ := e.LastIndex()
		testkit.Must(t, e.GetLog(1, &got))
		if first != 1 || last != 3 || got.Data[0] != 1 {
			t.Errorf("entries %d to %d, the first is %+v; want 1 to 3, as they were", first, last, got)
		}
		testkit.Must(t, e.Sync())
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("stored after %v, want 2 s: the third entry came while the others were being written", took)
		}
		if want := []uint64{1, 1, 3, 0}; !slices.Equal(h.first, want) {
			t.Errorf("not durable from %v on, want %v", h.first, want)
		}
		if last, _ := store.LastIndex(); last != 3 {
			t.Errorf("the store ends at %d, want 3", last)
		}
	})
}

// Entries that must not be accepted early wait for all earlier ones, and until they are stored.
func TestWhatIsNotEarly(t *testing.T) {
	leads := true
	for name, write := range map[string]func(e *AsyncLog) error{
		"a change of the voters": func(e *AsyncLog) error { return e.StoreLogs(entriesAt(raft.LogConfiguration, 2)) },
		"a follower's entry":     func(e *AsyncLog) error { leads = false; return e.StoreLogs(entriesAt(raft.LogCommand, 2)) },
		"a deletion":             func(e *AsyncLog) error { time.Sleep(time.Second); return e.DeleteRange(1, 1) },
	} {
		synctest.Test(t, func(t *testing.T) {
			leads = true
			e := NewAsyncLog(&slowStore{InmemStore: raft.NewInmemStore()}, func() bool { return leads }, func(uint64) {})
			began := time.Now()
			testkit.Must(t, e.StoreLogs(entriesAt(raft.LogCommand, 1)))
			testkit.Must(t, write(e))
			if took := time.Since(began); name != "a deletion" && took != 2*time.Second || took < time.Second {
				t.Errorf("%s: took %v, want the time of both writes", name, took)
			}
		})
	}
}

func TestStoreThenReportsTheEndOfEachWrite(t *testing.T) {
	for name, c := range map[string]struct {
		leads bool
		fail  error
		want  []float64 // seconds
	}{
		"in the background": {leads: true, want: []float64{1, 2, 3}},
		"at once":           {want: []float64{1, 2, 3}},
		"after an error":    {leads: true, fail: errors.New("broken"), want: []float64{1, 1, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := NewAsyncLog(&slowStore{raft.NewInmemStore(), c.fail}, func() bool { return c.leads }, func(uint64) {})
			began := time.Now()
			var got []float64
			done := func() { got = append(got, time.Since(began).Seconds()) }
			testkit.Must(t, e.StoreThen(entriesAt(raft.LogCommand, 1), done))
			synctest.Wait()
			testkit.Must(t, e.StoreThen(entriesAt(raft.LogCommand, 2), done))
			err := errors.Join(e.Sync(), e.StoreThen(entriesAt(raft.LogCommand, 3), done), e.Sync())
			if !errors.Is(err, c.fail) || !slices.Equal(got, c.want) {
				t.Errorf("%s: done after %v s with error %v, want %v and %v", name, got, err, c.want, c.fail)
			}
		})
	}
}

// After a failed write, no other write may follow.
func TestEarlyStopsAtAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		h := &heard{}
		e := NewAsyncLog(&slowStore{raft.NewInmemStore(), broken}, func() bool { return true }, h.unsynced)
		testkit.Must(t, e.StoreLogs(entriesAt(raft.LogCommand, 1)))
		for name, err := range map[string]error{"Sync": e.Sync(), "StoreLogs": e.StoreLogs(entriesAt(raft.LogCommand, 2)), "DeleteRange": e.DeleteRange(1, 1)} {
			if !errors.Is(err, broken) {
				t.Errorf("%s: %v, want %v", name, err, broken)
			}
		}
		if want := []uint64{1}; !slices.Equal(h.first, want) {
			t.Errorf("not durable from %v on, want %v for ever", h.first, want)
		}
	})
}
