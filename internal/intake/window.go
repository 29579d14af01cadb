package intake

import "time"

// window limits the uploads that are in the store, while the processors are busy.
//
// Slices alone would give uploads all the processor time that the store leaves while it waits for other nodes. It would
// then wait longer, and its backlog would outlast the callers. By Little's law, an upload's time is proportional to the
// uploads that it finds in the store. So each one that returns tells how many would give the target time.
//
// A smaller window must be able to help. So it ignores a store that is as slow with few uploads, as on a slow disk, and
// calls that hang, as for a stalled shard.
type window struct {
	inStore  int
	limit    float64
	usual    time.Duration // the average time of uploads that found few others
	lastSlow time.Time     // when an upload last exceeded the target
	lastBusy time.Time     // when a pass was last slow
}

// full reports whether the next upload must wait.
func (w *window) full(now time.Time) bool {
	return w.inStore >= max(int(w.limit), minBacklog) && now.Sub(w.lastSlow) < windowLasts && now.Sub(w.lastBusy) < windowLasts
}

// returned records an upload that has left the store, where it had found some others.
func (w *window) returned(now time.Time, took time.Duration, found int) {
	w.inStore--
	if took >= hungUpload {
		return
	}
	target := max(uploadTime, w.usual+w.usual/2)
	if found < minBacklog {
		w.usual += (took - w.usual) / averageOf
	} else if took > target {
		w.lastSlow = now
	}
	suggested := float64(found) * float64(target) / float64(max(took, target/2)) // at most twice as many
	w.limit += (suggested - w.limit) / averageOf
}

// Track counts a request that has entered the store, until done is called. It ignores all classes but Upload.
func (g *Gate) Track(class Class) (done func()) {
	if class != Upload {
		return func() {}
	}
	began := time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	found := g.window.inStore
	g.window.inStore++
	g.queues[Upload].stored++
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		now := time.Now()
		g.window.returned(now, now.Sub(began), found)
		g.queues[Upload].stored--
	}
}
