package httpapi_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/coordinator/watch"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// eventsBudget is the memory for answers in TestEventsShareMemory.
const eventsBudget = 3 << 20

// limitedReads refuses answers that exceed eventsBudget. A real budget is never smaller than the limit for answers, but
// the shared node has the default limit.
type limitedReads struct{ watch.PresentReads }

func (r limitedReads) Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	items, err := r.PresentReads.Items(ctx, bucket, keys)
	size := 0
	for _, item := range items {
		if item != nil {
			size += len(item.Value)
		}
	}
	if size > eventsBudget {
		return nil, kv.ErrTooLarge
	}
	return items, err
}

// valuesInUse counts the bytes of values that watches hold for their clients.
type valuesInUse struct {
	mu        sync.Mutex
	now, peak int
}

func (u *valuesInUse) add(bytes int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.now += bytes
	u.peak = max(u.peak, u.now)
}

// countedWatcher counts the bytes of one watch's values.
type countedWatcher struct {
	*watch.Watcher
	all  *valuesInUse
	held int // since the last Next
}

func sizeOf(events []kv.Event) (bytes int) {
	for i := range events {
		bytes += len(events[i].Value)
	}
	return bytes
}

func (w *countedWatcher) drop() {
	w.all.add(-w.held)
	w.held = 0
}

func (w *countedWatcher) Next(ctx context.Context) ([]kv.Event, bool, error) {
	w.drop()
	events, gone, err := w.Watcher.Next(ctx)
	w.held = sizeOf(events)
	w.all.add(w.held)
	return events, gone, err
}

func (w *countedWatcher) Reset(ctx context.Context, reads watch.PresentReads, tell func([]kv.Event) error) error {
	w.drop()
	return w.Watcher.Reset(ctx, limitedReads{reads}, func(events []kv.Event) error {
		size := sizeOf(events)
		w.all.add(size)
		defer w.all.add(-size)
		return tell(events)
	})
}

func (w *countedWatcher) Close() {
	w.drop()
	w.Watcher.Close()
}

// TestEventsShareMemory: watches of large values stay within the shared budget and deliver everything, even while one
// client receives nothing.
func TestEventsShareMemory(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const (
			size   = 1 << 20
			values = 4
		)
		cfg, use := apiOf(t), new(valuesInUse)
		cfg.Answers = &memory.Budget{MaxBytes: eventsBudget}
		begin := cfg.Store.Watch
		cfg.Store.Watch = func(ctx context.Context, o watch.Options) (httpapi.Watcher, error) {
			w, err := begin(ctx, o)
			return &countedWatcher{Watcher: w.(*watch.Watcher), all: use}, err
		}
		s, b := serve(t, cfg), newBucket(t)
		first := s.listen(t, b+"/events", "")
		first.stop()
		for i := range values {
			s.expect("PUT", fmt.Sprint(b, "/keys/", i), strings.Repeat("x", size), 204, "")
		}
		listen := func(path, after string) *listener {
			l := s.listen(t, b+path, after)
			l.in.Buffer(nil, 2*size)
			return l
		}
		all := func(l *listener) {
			for got := make(map[string]bool); len(got) < values; {
				kind, data, _ := strings.Cut(l.next(), " ")
				if kind != "set" {
					continue
				}
				if len(data) < size {
					l.t.Errorf("got an event of %d bytes: %.100s", len(data), data)
				}
				got[data[:len(`{"key":"0"`)]] = true
			}
		}
		alone := listen("/events?present=true", "") // finds the whole budget free
		all(alone)
		alone.stop()
		slow := listen("/events", first.id)
		var others sync.WaitGroup
		for i := range 8 {
			l := listen("/events", first.id)
			if i%2 == 0 {
				l.stop()
				l = listen("/events?present=true", "")
			}
			others.Go(func() { all(l) })
		}
		others.Wait()
		all(slow)
		use.mu.Lock()
		defer use.mu.Unlock()
		if use.peak > eventsBudget || use.peak < size {
			t.Errorf("watches had up to %d bytes of values, want at most %d", use.peak, eventsBudget)
		}
	})
}
