package wait

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestMutexLetsVirtualTimePassAndServesInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			m     Mutex
			all   sync.WaitGroup
			order []int
		)
		began := time.Now()
		for i := range 3 {
			all.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Second)
				order = append(order, i)
			})
			synctest.Wait()
		}
		if m.TryLock() {
			t.Error("TryLock took a lock that was held")
		}
		all.Wait()
		if took := time.Since(began); took != 3*time.Second || !slices.Equal(order, []int{0, 1, 2}) {
			t.Errorf("got the order %v in %v, want [0 1 2] in 3s", order, took)
		}
		if !m.TryLock() {
			t.Error("TryLock did not take a free lock")
		}
	})
}

func TestRWMutexIsSharedOnlyByReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m RWMutex
		began := time.Now()
		for range 2 {
			m.RLock()
			time.AfterFunc(time.Second, m.RUnlock)
		}
		m.Lock()
		time.AfterFunc(time.Second, m.Unlock)
		m.RLock()
		defer m.RUnlock()
		if took := time.Since(began); took != 2*time.Second {
			t.Errorf("two readers and a writer took %v, want 2s", took)
		}
	})
}
