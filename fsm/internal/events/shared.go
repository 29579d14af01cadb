package events

import (
	"container/list"
	"slices"
	"sort"
	"time"
)

// Subscribers of the same keys share one list of events, so that each event is examined once instead
// of by each of thousands of subscribers. The list is kept for a while without subscribers: one that
// received its events asks for more, which may take longer than a busy shard keeps all of its
// events.

const (
	// maxListBytes is the size at which a list of shared events ends and its subscribers start another
	// one.
	maxListBytes = 256 << 10
	// maxIdleTime is how long a list is kept without subscribers.
	maxIdleTime = 10 * time.Second
	// sharedTimes limits the size of all lists, as a multiple of the size of the shard's event log.
	sharedTimes = 4
)

// sharedList has the events of the keys with a prefix. Log.mu guards it.
type sharedList struct {
	bucket uint64
	prefix string

	since uint64 // the list has all events after this index
	data  []byte
	marks []eventMark
	ended bool // the list only has the events up to end, and gets no more
	end   uint64

	subscribers map[*Subscription]struct{}
	waiting     map[*Subscription]struct{} // the subscribers that no event has woken yet
	left        time.Time                  // when the last subscriber left
	idle        *list.Element              // its place in sharedIndex.idle, or nil
}

// eventMark tells where the events of an entry begin.
type eventMark struct {
	index uint64
	begin int
}

// after returns the index of the first mark after a log index.
func (s *sharedList) after(index uint64) int {
	return sort.Search(len(s.marks), func(i int) bool { return s.marks[i].index > index })
}

// enter adds a subscriber that needs the events from a mark on.
func (s *sharedList) enter(sub *Subscription, mark int) {
	sub.list, sub.begin = s, len(s.data)
	if mark < len(s.marks) {
		sub.begin, sub.hadEvents = s.marks[mark].begin, true
	} else {
		s.waiting[sub] = struct{}{}
	}
	s.subscribers[sub] = struct{}{}
}

// forget drops the events before a mark and returns their size.
func (s *sharedList) forget(mark int, since uint64) int {
	begin := len(s.data)
	if mark < len(s.marks) {
		begin = s.marks[mark].begin
	}
	s.since = max(s.since, since)
	if begin == 0 {
		return 0
	}
	s.data = slices.Clone(s.data[begin:]) // former subscribers may still read the old array
	s.marks = slices.Clone(s.marks[mark:])
	for i := range s.marks {
		s.marks[i].begin -= begin
	}
	return begin
}

func (s *sharedList) add(index uint64, event []byte) {
	if n := len(s.marks); n == 0 || s.marks[n-1].index != index {
		s.marks = append(s.marks, eventMark{index, len(s.data)})
	}
	s.data = append(s.data, event...)
	for sub := range s.waiting {
		sub.request.Wake(false)
	}
	clear(s.waiting)
}

// endAt ends the list at an index.
func (s *sharedList) endAt(index uint64) {
	s.ended, s.end = true, index
	for sub := range s.subscribers {
		sub.request.Wake(true)
	}
}

// watchedKeys finds the lists of a key: first by the lengths of the prefixes, of which
// there are few, and then by prefix.
type watchedKeys []watchedLength

type watchedLength struct {
	length   int
	prefixes map[string]*sharedList
}

func (w watchedKeys) find(prefix string) *sharedList {
	for _, l := range w {
		if l.length == len(prefix) {
			return l.prefixes[prefix]
		}
	}
	return nil
}

// put adds a list, and replaces another one with the same prefix.
func (w *watchedKeys) put(s *sharedList) {
	i := slices.IndexFunc(*w, func(l watchedLength) bool { return l.length == len(s.prefix) })
	if i < 0 {
		i = len(*w)
		*w = append(*w, watchedLength{len(s.prefix), make(map[string]*sharedList)})
	}
	(*w)[i].prefixes[s.prefix] = s
}

func (w *watchedKeys) remove(prefix string) {
	i := slices.IndexFunc(*w, func(l watchedLength) bool { return l.length == len(prefix) })
	delete((*w)[i].prefixes, prefix)
	if len((*w)[i].prefixes) == 0 {
		*w = slices.Delete(*w, i, i+1)
	}
}

// sharedIndex has the lists of a shard. Log.mu guards it.
type sharedIndex struct {
	buckets map[uint64]*watchedKeys
	bytes   int       // size of the events in all lists
	idle    list.List // lists that have no subscribers and have not ended, the longest idle first
}

// enter adds a subscriber. It returns false if its list does not go back far enough, so that
// the subscriber must search all existing events.
func (w *sharedIndex) enter(sub *Subscription, now uint64) (complete bool) {
	keys := w.buckets[sub.request.Bucket]
	if keys == nil {
		keys = new(watchedKeys)
		if w.buckets == nil {
			w.buckets = make(map[uint64]*watchedKeys)
		}
		w.buckets[sub.request.Bucket] = keys
	}
	s := keys.find(sub.request.Prefix)
	if s == nil {
		s = newList(sub.request.Bucket, sub.request.Prefix, now)
		keys.put(s)
	}
	w.dequeue(s)
	if sub.request.After < s.since {
		s.enter(sub, len(s.marks))
		return false
	}
	mark := s.after(sub.request.After)
	if len(s.subscribers) == 0 { // only this subscriber could have needed the earlier events
		w.bytes -= s.forget(mark, sub.request.After)
		mark = 0
	}
	s.enter(sub, mark)
	return true
}

func newList(bucket uint64, prefix string, since uint64) *sharedList {
	return &sharedList{bucket: bucket, prefix: prefix, since: since, subscribers: make(map[*Subscription]struct{}), waiting: make(map[*Subscription]struct{})}
}

// covers reports whether a list has all events that a request selects.
func (w *sharedIndex) covers(r *Request) bool {
	if keys := w.buckets[r.Bucket]; keys != nil {
		s := keys.find(r.Prefix)
		return s != nil && r.After >= s.since
	}
	return false
}

// leave removes a subscriber.
func (w *sharedIndex) leave(sub *Subscription) {
	s := sub.list
	delete(s.waiting, sub)
	delete(s.subscribers, sub)
	if len(s.subscribers) == 0 && !s.ended {
		w.queue(s)
	}
}

// add adds an event to the lists that have its key.
func (w *sharedIndex) add(bucket, index uint64, key, event []byte) {
	keys := w.buckets[bucket]
	if keys == nil {
		return
	}
	for _, l := range *keys {
		if l.length > len(key) {
			continue
		}
		s := l.prefixes[string(key[:l.length])]
		if s == nil {
			continue
		}
		if n := len(s.marks); len(s.data) >= maxListBytes && s.marks[n-1].index != index {
			last := s.marks[n-1].index
			w.end(s, last)
			s = newList(bucket, s.prefix, last)
			l.prefixes[s.prefix] = s
			w.queue(s)
		}
		s.add(index, event)
		w.bytes += len(event)
	}
}

// queue has tidy drop a list later, unless it gets a subscriber first.
func (w *sharedIndex) queue(s *sharedList) {
	w.dequeue(s)
	s.left = time.Now()
	s.idle = w.idle.PushBack(s)
}

func (w *sharedIndex) dequeue(s *sharedList) {
	if s.idle != nil {
		w.idle.Remove(s.idle)
		s.idle = nil
	}
}

// end ends a list at an index. Its bytes no longer count, so only its subscribers may keep it in memory.
func (w *sharedIndex) end(s *sharedList, index uint64) {
	w.bytes -= len(s.data)
	w.dequeue(s)
	s.endAt(index)
}

// tidy drops lists that have had no subscribers for a while.
func (w *sharedIndex) tidy() {
	for w.idle.Len() > 0 {
		s := w.idle.Front().Value.(*sharedList)
		if time.Since(s.left) <= maxIdleTime {
			return
		}
		w.end(s, s.since)
		keys := w.buckets[s.bucket]
		keys.remove(s.prefix)
		if len(*keys) == 0 {
			delete(w.buckets, s.bucket)
		}
	}
}

// endBucket wakes the subscribers of a bucket, because no more events will come.
func (w *sharedIndex) endBucket(bucket, at uint64) {
	if keys := w.buckets[bucket]; keys != nil {
		for _, l := range *keys {
			for _, s := range l.prefixes {
				w.end(s, at)
			}
		}
		delete(w.buckets, bucket)
	}
}

func (w *sharedIndex) endAll(at uint64) {
	for bucket := range w.buckets {
		w.endBucket(bucket, at)
	}
}
