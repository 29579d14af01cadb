package fsm

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/diskroom"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/wait"
)

// Layers pile up until Pebble blocks writes, and its own compaction of them is too large for the disk.
func TestAStalledStoreCompactsWithoutBeingAsked(t *testing.T) {
	testkit.Slow(t)
	const values, valueBytes = 256, 32 << 10
	for name, c := range map[string]struct {
		refusalTime time.Duration
		scan        bool
	}{
		"at once":                            {},
		"if a compaction takes long to fail": {refusalTime: 2 * hungDisk / (diskroom.Wait / diskroom.Poll)},
		"beside a scan":                      {scan: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := newSmallDisk(t)
				s := disk.open(func(bytes int64) bool {
					fits := disk.use(bytes)
					if !fits && bytes > valueBytes { // only compactions write that much now
						time.Sleep(c.refusalTime)
					}
					return fits
				})
				defer closeStore(t, s)
				w := &shardWriter{t: t, d: leading(t, s, 1)}
				for part := range 4 {
					w.fill(1, fmt.Sprint(part, "/"), values, valueBytes, 0)
				}
				testkit.Must(t, s.CompactAll(t.Context()))
				synctest.Wait()
				if c.scan {
					_, err := w.d.Scan() // the store must end it
					testkit.Must(t, err)
				}
				disk.size.Store(disk.used() + 7<<19)
				for range 2 * stopL0 {
					w.fill(1, "small", 512, 10, 0) // spans all tables
					testkit.Must(t, s.Flush())
				}
				if !s.CompactionsLackRoom() {
					t.Error("no compaction has lacked room: the test shows nothing")
				}
				time.Sleep(10 * time.Minute)
				if layers := s.Stats().Layers; layers >= stopL0 {
					t.Errorf("got %d layers, want fewer than %d", layers, stopL0)
				}
			})
		})
	}
}

// stuckStore has room for flushes, but not for any compaction.
type stuckStore struct {
	*Store
	data   *Data
	index  uint64
	room   atomic.Bool  // Pebble's own compactions fit
	free   atomic.Int64 // steps need only this
	fs     vfs.FS
	failed chan error
}

func openStuck(t *testing.T) *stuckStore {
	s := &stuckStore{index: 1, fs: vfs.NewMem(), failed: make(chan error, 1)}
	s.free.Store(100 << 10)
	testkit.Must(t, s.open())
	s.data = leading(t, s.Store, 1)
	return s
}

func (s *stuckStore) open() (err error) {
	s.Store, err = Open(Config{
		Dir: testDir, FS: s.fs, UseDisk: func(int64) bool { return s.room.Load() }, Fatal: func(err error) { s.failed <- err },
		measure: func(string) (diskspace.Usage, error) { return diskspace.Usage{Size: 1 << 40, Free: s.free.Load()}, nil },
	})
	return err
}

// failSteps adds layers until writes stall, and waits until the steps have given up.
func (s *stuckStore) failSteps(t *testing.T) {
	for range stopL0 + 1 {
		testkit.Must(t, s.addLayer())
	}
	time.Sleep(time.Minute)
	if s.stepsMayFit() {
		t.Error("the steps have not failed: the test shows nothing")
	}
}

func (s *stuckStore) write() {
	s.index++
	s.data.Apply([]Entry{set(s.index, 1, "k", "v")})
}

func (s *stuckStore) addLayer() error {
	s.write()
	return s.Flush()
}

func TestAStallWithoutRoomIsFatal(t *testing.T) {
	for _, pause := range []time.Duration{time.Second, 3 * hungDisk / 2} {
		t.Run(fmt.Sprint("a write every ", pause), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := openStuck(t)
				go func() {
					for s.addLayer() == nil {
						if s.index > stopL0 && !wait.For(s.done, pause) {
							return
						}
					}
				}()
				var err error
				select {
				case err = <-s.failed:
				case <-time.After(3*hungDisk + 2*pause):
				}
				if !errors.Is(err, ErrNoRoom) {
					t.Errorf("the store has failed with %v, want %v", err, ErrNoRoom)
				}
				s.room.Store(true) // a real process would end
				time.Sleep(diskroom.Wait)
				_ = s.Close() // returns the failure
			})
		})
	}
}

func TestAStoreWithTooManyLayersCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStuck(t)
		s.failSteps(t)
		s.write()
		closed := make(chan error, 1)
		go func() { closed <- s.Close() }()
		select {
		case err := <-closed:
			testkit.Must(t, err)
		case err := <-s.failed:
			s.room.Store(true)
			<-closed
			t.Errorf("the store has failed while it was closing: %v", err)
		}
	})
}

func TestStepsAreRepeatedOnceTheDiskHasGainedSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStuck(t)
		s.failSteps(t)
		s.free.Store(1 << 30)
		testkit.Must(t, s.addLayer())
		time.Sleep(time.Minute)
		if layers := s.Stats().Layers; layers >= stopL0 {
			t.Errorf("got %d layers, want fewer than %d", layers, stopL0)
		}
		testkit.Must(t, s.Close())
	})
}

// Open flushes when it has finished an interrupted entry.
func TestAStoreWithTooManyLayersOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openStuck(t)
		s.failSteps(t)
		rec, err := readRecord(s.db, 1)
		testkit.Must(t, err)
		head := make([]byte, layout.VersionBytes+layout.ExpiryBytes)
		layout.PutHead(head, s.index, 0)
		key := layout.PairKey(s.data.keyspace(), 1, []byte("k"))
		rec.Unfinished = layout.EncodeHeads(map[string][]byte{string(key): head[:layout.HeadBytes(0)]})
		testkit.Must(t, s.db.Set(layout.Key(1, layout.TagRecord, ""), rec.Append(nil), pebble.NoSync))
		testkit.Must(t, s.Close())

		testkit.Must(t, s.open())
		if rec, err := readRecord(s.db, 1); err != nil || rec.Unfinished != "" {
			t.Errorf("got the record %+v and %v, want a finished entry", rec, err)
		}
		testkit.Must(t, s.Close())
	})
}
