package events

import (
	"runtime"
	"testing"
	"weak"
)

// Lists that have ended no longer count towards the limit, so only their subscribers may keep them.
func TestListsThatHaveEndedAreFreed(t *testing.T) {
	event := make([]byte, maxListBytes)
	for name, end := range map[string]func(*sharedIndex){
		"full":           func(w *sharedIndex) { w.add(1, 2, []byte("k"), event) },
		"bucket dropped": func(w *sharedIndex) { w.endBucket(1, 2) },
		"over the limit": func(w *sharedIndex) { w.endAll(2) },
	} {
		w := new(sharedIndex)
		sub := &Subscription{request: Request{Bucket: 1}}
		w.enter(sub, 0)
		w.leave(sub)
		w.add(1, 1, []byte("k"), event)
		ended := weak.Make(sub.list)
		sub.list = nil
		end(w)
		runtime.GC()
		if ended.Value() != nil {
			t.Errorf("%s: the list is still in memory", name)
		}
		runtime.KeepAlive(w)
	}
}
