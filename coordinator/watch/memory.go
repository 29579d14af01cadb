package watch

import (
	"context"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/transport"
)

// A watch holds memory for its large answers until their events have been delivered. Each request
// waits for its own memory, while other answers of the same watch may hold some. So the goroutine
// that takes the answers must never wait for memory without taking those that arrive: otherwise
// watches could wait for each other forever.

// Reservation is memory reserved for a request's results.
type Reservation interface {
	transport.Memory
	// Receive runs a request whose answers need memory. It returns false if there was too little.
	// Otherwise at least size bytes stay reserved.
	Receive(request func() (size int)) (fits bool)
	// Wait releases the reserved memory, and waits until as much is available as the last request
	// needed. It returns false if ctx ends first.
	Wait(ctx context.Context) bool
	// Close releases all memory.
	Close()
}

// receive is room.Receive, except that requests without a room reserve no memory.
func receive(ctx context.Context, room Reservation, request func(ctx context.Context) (size int)) (fits bool) {
	if room == nil {
		request(ctx)
		return true
	}
	return room.Receive(func() int { return request(transport.WithMemory(ctx, room)) })
}

// maxScarceBytes is the maximum size of an answer's events while memory is scarce: small events need no
// reservation, and do not wait.
const maxScarceBytes = transport.LargeAnswer / 2

// receive sends a request, and repeats it when there is memory for its answer.
func (a *requests) receive(ctx context.Context, w *answer, r *wire.WatchRequest) {
	var room Reservation
	if a.reserve != nil {
		room = a.reserve()
	}
	if a.scarce.Load() {
		r.Most = maxScarceBytes
	}
	scarce := false
	for !receive(ctx, room, func(ctx context.Context) int {
		w.parts, w.err = a.path.askNode(ctx, w.node, r)
		return 0 // the answer has already reserved memory for its size
	}) {
		scarce = true
		if r.Most == maxScarceBytes && !room.Wait(ctx) {
			break
		}
		r.Most, r.Wait = maxScarceBytes, 0 // there are events, but other answers need the memory
	}
	a.scarce.Store(scarce)
	if room == nil || room.Held() == 0 {
		return
	}
	stop := context.AfterFunc(a.ctx, room.Close) // in case nobody takes the answer
	w.release = func() {
		stop()
		room.Close()
	}
}

// release frees the memory of the answers that were taken.
func (a *requests) release() {
	for _, release := range a.taken {
		release()
	}
	a.taken = a.taken[:0]
}
