package raftlog

import (
	"fmt"
	"runtime"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/testhook/invariant"
)

// pendingRecord is a record that is being built. Callers add to it under Log.mu while the previous one is
// being synced. Once the committer has taken it, only the committer uses it.
type pendingRecord struct {
	size    int // the size of the record
	frames  []pendingFrame
	delete  uint64        // if not 0, write nothing but delete the records up to this one
	callers int           // how many callers wait for this record
	done    chan struct{} // closed once the record is durable or failed
	err     error         // written before done is closed
}

// pendingFrame is a frame of a record, which is applied to the positions once it is durable.
type pendingFrame struct {
	shard  *Shard // nil in a head, which belongs to no shard
	index  uint64
	offset uint32
	size   uint32
	kind   byte

	// The frame's contents: an entry, or the whole encoded frame. They must not change until the record is done.
	entry   *raft.Log
	encoded []byte
}

// encode returns the record. Its size is known only now, and the cache keeps it, so each entry is copied once.
func (b *pendingRecord) encode() []byte {
	record := make([]byte, 0, b.size)
	for i := range b.frames {
		if f := &b.frames[i]; f.entry != nil {
			record = appendEntry(record, f.shard.replica, f.entry)
		} else {
			record = append(record, f.encoded...)
		}
	}
	return record
}

// submit queues the frames that fill places and waits until they are durable. The callers bound the
// queue: each replica has one change in progress, and Reclaim about one record.
func (l *Log) submit(fill func() *pendingRecord) error {
	b, err := l.enqueue(fill)
	if err != nil {
		return err
	}
	return l.await(b)
}

// enqueue queues the frames that fill places. fill is called with Log.mu held. It returns the record
// of the last frame, which enqueue also returns.
func (l *Log) enqueue(fill func() *pendingRecord) (*pendingRecord, error) {
	if err := l.fail.failure(); err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, ErrClosed
	}
	last := fill()
	last.callers++
	l.wake.Raise()
	return last, nil
}

// await waits until a record is durable. Records are committed in order, so all earlier ones are
// durable then, too.
func (l *Log) await(b *pendingRecord) error {
	select {
	case <-b.done:
		return b.err
	case <-l.fail.failed: // the write may never return
		return l.fail.failure()
	}
}

// place adds a frame to a record that has room for it, and returns the record.
func (l *Log) place(f pendingFrame) *pendingRecord {
	size := len(f.encoded)
	if f.entry != nil {
		size = entryBytes(f.entry)
	}
	b := l.room(1, size)
	f.offset, f.size = uint32(b.size), uint32(size)
	b.frames, b.size = append(b.frames, f), b.size+size
	return b
}

// room returns the last record of the queue, or a new one if that has no room
// for so many more frames and bytes. The summary counts towards maxCommitBytes, because checkTail
// takes any longer remains of a write for damage.
func (l *Log) room(frames, size int) *pendingRecord {
	if n := len(l.queue); n > 0 && l.queue[n-1].delete == 0 {
		b := l.queue[n-1]
		if b.size+size <= min(l.commitBytes, maxCommitBytes-(len(b.frames)+frames)*maxSummaryBytes) {
			return b
		}
	}
	return l.push(&pendingRecord{done: make(chan struct{})})
}

func (l *Log) push(b *pendingRecord) *pendingRecord {
	l.queue = append(l.queue, b)
	return b
}

// commitLoop writes one record after the other until the log is closed and the
// queue is empty.
func (l *Log) commitLoop() {
	defer close(l.done)
	var (
		previousCallers int       // number of callers of the previous record
		until           time.Time // when to stop waiting for them
	)
	for {
		b := l.next(previousCallers, until)
		if b == nil {
			return
		}
		began := time.Now()
		l.commit(b)
		ended := time.Now()
		pause := ended.Sub(began) >= slowCommit && (b.callers > 1 || l.hasQueued())
		close(b.done)

		previousCallers, until = b.callers, ended.Add(l.gather)
		if pause {
			time.Sleep(slowCommitPause)
		}
	}
}

// A follower's shard submits its next entries only after its last ones are durable. If another shard has been waiting,
// the two would take turns, and each would need two syncs for every request. After a slow commit, a pause that lets them
// share the next one costs little.
const (
	slowCommit      = 50 * time.Millisecond
	slowCommitPause = time.Millisecond
)

func (l *Log) hasQueued() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.queue) > 0
}

// wakeYields is how often an idle committer yields after the first caller has woken it. Entries of several
// shards arrive in one request or frame, and their callers are then about to submit, too.
const wakeYields = 3

// maxYieldTime ends those yields early. On a node that is short of processor time, each one waits for all
// runnable goroutines, which takes far longer than the sync that it might save.
const maxYieldTime = 2 * time.Millisecond

func yieldAfterWaking(yield func()) {
	began := time.Now()
	for range wakeYields {
		yield()
		if time.Since(began) > maxYieldTime {
			return
		}
	}
}

// next takes the first record of the queue; it returns nil if the log is closed. Callers woken by
// the previous commit tend to submit again immediately, and a commit without them costs one more
// sync. So next waits for them, but only until the given time, and not at all for a single caller.
// It yields instead of sleeping: in an idle process, a timer of less than 1 ms takes 1 ms, because
// epoll counts in milliseconds (measured: 1.1 ms for 100 µs).
func (l *Log) next(previousCallers int, until time.Time) *pendingRecord {
	for yields := 0; ; {
		l.mu.Lock()
		if len(l.queue) > 0 {
			b := l.queue[0]
			if len(l.queue) > 1 || b.callers >= previousCallers || l.closed || yields >= l.yields || !time.Now().Before(until) {
				l.queue[0] = nil
				l.queue = l.queue[1:]
				l.mu.Unlock()
				return b
			}
			l.mu.Unlock()
			runtime.Gosched()
			yields++
			continue
		}
		closed := l.closed
		l.mu.Unlock()
		if closed {
			return nil
		}
		<-l.wake
		yieldAfterWaking(runtime.Gosched)
	}
}

// commit makes one record durable, and then makes it visible.
func (l *Log) commit(b *pendingRecord) {
	if b.delete != 0 {
		b.err = l.deleteRecords(b.delete)
		return
	}
	seq, record := l.seq+1, b.encode()
	summary := summarise(seq, record, len(b.frames))
	l.makeRoom(int64(len(record) + len(summary)))
	b.crashPoint(crashWrite)
	began := time.Now()
	b.err = l.fail.guard(func() error {
		if err := l.journal.StoreLog(&raft.Log{Index: seq, Data: record, Extensions: summary}); err != nil {
			return fmt.Errorf("raftlog: write record %d (%d bytes): %w", seq, b.size, err)
		}
		return nil
	})
	if b.err != nil {
		return
	}
	took := time.Since(began)
	b.crashPoint(crashWritten)
	l.seq = seq
	l.cache.put(seq, record)
	live := int64(0)
	for _, f := range b.frames {
		if f.shard != nil {
			live += f.shard.applied(f, seq)
		}
	}
	l.account(b, live)
	l.committed(b.size, took)
	b.crashPoint(crashVisible)
}

// account updates the statistics for a durable record. live is the change in the size of the live
// entries.
func (l *Log) account(b *pendingRecord, live int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range b.frames {
		switch f.kind {
		case kindEntry:
			l.stats.Entries++
		case kindCarry:
			l.stats.Carried += uint64(f.size)
		case kindLost:
			l.tombstone = l.seq
		case kindDrop:
			l.nextGeneration(f.shard)
		}
	}
	l.stats.Journal += int64(b.size)
	l.stats.Live += live
	if invariant.Enabled && l.stats.Live < 0 {
		invariant.Violated("the journal has %d live bytes", l.stats.Live)
	}
	l.sizes = append(l.sizes, uint32(b.size))
	l.signalFull()
}
