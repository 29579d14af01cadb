package requests

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
)

// A heartbeat waits for the goroutines that are ready to run, as this test's goroutine does.
func TestABurstOfRequestsDoesNotDelayOtherGoroutines(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const requests = 5000
	gate := pacer{permits: make(chan struct{}, permitsAtOnce)}
	var begun atomic.Int64
	var all sync.WaitGroup
	answered := make(chan struct{})
	for range requests {
		all.Go(func() {
			if gate.enter(t.Context()) == nil {
				begun.Add(1)
				<-answered
				gate.leave()
			}
		})
	}
	passes := 0
	for ; begun.Load() < requests; passes++ {
		runtime.Gosched()
	}
	close(answered)
	all.Wait()
	if want := requests / permitsAtOnce / 4; passes < want {
		t.Errorf("another goroutine ran %d times while %d requests began, want at least %d", passes, requests, want)
	}
}

func TestARequestWhoseCallerHasLeftIsDropped(t *testing.T) {
	ctx, leave := context.WithCancel(t.Context())
	leave()
	s := new(Server)
	if _, err := s.Serve(ctx, wire.MethodParts, nil); !errors.Is(err, errCallerLeft) || s.pacer.inside.Load() != 0 {
		t.Errorf("got %v with %d requests in progress, want %v and none", err, s.pacer.inside.Load(), errCallerLeft)
	}
}
