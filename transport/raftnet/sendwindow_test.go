package raftnet

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// fillWindow takes all the room that a window has for entries of 16 KiB.
func fillWindow(w *sendWindow) (grants []*grant) {
	offered := entries("n1", span{count: 64, size: 16 << 10}).Entries
	for {
		stop := make(chan struct{})
		time.AfterFunc(time.Nanosecond, func() { close(stop) })
		g := w.acquire(offered, stop)
		if g == nil {
			return grants
		}
		grants = append(grants, g)
	}
}

// roundTrip fills windows and answers everything after some time. It returns the bytes that were in flight.
func roundTrip(took time.Duration, stored bool, windows ...*sendWindow) (bytes int) {
	var grants []*grant
	for _, w := range windows {
		grants = append(grants, fillWindow(w)...)
	}
	time.Sleep(took)
	for _, g := range grants {
		bytes += g.bytes
		g.release(stored)
	}
	return bytes
}

func TestWindowsAreBounded(t *testing.T) {
	for peers, limit := range map[int]int{1: maxWindowBytes, 47: allWindowsBytes + 47*maxAppendBytes} {
		synctest.Test(t, func(t *testing.T) {
			var all atomic.Int64
			var windows []*sendWindow
			for range peers {
				windows = append(windows, &sendWindow{all: &all})
			}
			bytes := 0
			for range 12 {
				bytes = roundTrip(longRoundTrip, true, windows...)
			}
			if bytes < maxWindowBytes || bytes > limit || all.Load() != 0 {
				t.Errorf("%d peers: got %d bytes in flight and %d afterwards, want %d to %d and none",
					peers, bytes, all.Load(), maxWindowBytes, limit)
			}
		})
	}
}

func TestWindowShrinksAfterATimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &sendWindow{all: new(atomic.Int64)}
		for range 12 {
			roundTrip(longRoundTrip, true, w)
		}
		roundTrip(appendTimeout, false, w)
		if got, want := roundTrip(longRoundTrip, true, w), maxWindowBytes/int(appendTimeout/maxWindowTime); got > want {
			t.Errorf("got %d bytes in flight, want at most %d", got, want)
		}
	})
}

func TestWindowAdaptsToALongerRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &sendWindow{all: new(atomic.Int64)}
		roundTrip(time.Millisecond, true, w)
		bytes := 0
		for began := time.Now(); time.Since(began) < windowLifetime+2*time.Second; {
			bytes = roundTrip(100*time.Millisecond, true, w)
		}
		if bytes != maxWindowBytes {
			t.Errorf("got %d bytes in flight, want %d", bytes, maxWindowBytes)
		}
	})
}
