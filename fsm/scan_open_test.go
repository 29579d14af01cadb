package fsm

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// TestOpenWhileScanning: a scan, a write and the first use of another shard don't wait for each other.
func TestOpenWhileScanning(t *testing.T) {
	testkit.Slow(t)
	s := openMem(t)
	d := leading(t, s, 1)
	var stop atomic.Bool
	var all sync.WaitGroup
	loop := func(step func(n int)) {
		all.Go(func() {
			for n := 0; !stop.Load(); n++ {
				step(n)
			}
		})
	}
	loop(func(n int) { d.Apply([]Entry{set(uint64(n)+2, 1, "k", "v")}) })
	loop(func(int) {
		scan, err := d.Scan()
		if err == nil {
			err = scan.Close()
		}
		if err != nil {
			t.Error(err)
		}
	})
	opened := make(chan struct{})
	all.Go(func() {
		defer close(opened)
		for n := range 2000 {
			shard := sharding.Shard(2 + n%200)
			if _, err := s.Data(shard); err != nil {
				t.Error(err)
			}
			if n >= 200 {
				if err := s.Drop(2 + (shard+98)%200); err != nil {
					t.Error(err)
				}
			}
		}
	})
	select {
	case <-opened:
	case <-time.After(testkit.Limit): // the store cannot even be closed any more
		panic("a scan, a write and Store.Data wait for each other")
	}
	stop.Store(true)
	all.Wait()
}
