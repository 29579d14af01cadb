//go:build linux

package workload

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// Backup runs a continuous backup, and kills and restarts it, while sequential writers change keys of their own. They
// retry each write until its outcome is known, so their histories determine what any moment must restore
// (backuprestore.go). The bucket must have hash tags, and the nodes the setting BackupEventBytes.
type Backup struct {
	Access
	follower *testbed.Follower
	// LongAbsences also keeps the backup process away for long without a flood. It then dates changes by the nodes' monotonic
	// clocks, so these must not be fast.
	LongAbsences bool

	began, ended            time.Time // of Run
	killed, stopped, floods int       // only the goroutine that restarts the backup process changes these

	mu      sync.Mutex               // guards the fields below while Run runs
	writes  map[string][]check.Write // by writer, whose name begins its keys
	buckets map[string][]check.Write // by the name of a bucket that is created and deleted
}

const (
	// BackupEventBytes is the nodes' setting event_bytes, as with 1 GiB of memory. With more, a flood would take long.
	BackupEventBytes = 16 << 20
	// floodValues of floodValueBytes are more than a node keeps for a backup process: five times
	// BackupEventBytes. It would keep larger values on disk.
	floodValues, floodValueBytes = 30, 3 << 20
	// longestFlood ends a flood that faults have slowed down.
	longestFlood = 8 * time.Second
	// Of every absenceCycle absences of the backup process, one has a flood, and one may last longAbsence.
	absenceCycle = 4
	longAbsence  = 20 * time.Second

	backupWriters = 4
	backupPace    = 25 * time.Millisecond
	// A writer overwrites a key about every 10 s, so that a missed change stays visible for some time.
	backupTags, keysOfATag = 64, 8
	// deletingTTL is over before any restore, so such a write counts as a deletion.
	deletingTTL = 300 * time.Millisecond

	// shortestFollowing and longestFollowing bound the time between two restarts of the backup process.
	shortestFollowing, longestFollowing = 5 * time.Second, 25 * time.Second
	// usualAbsence bounds the time before it is started again, not counting a flood.
	usualAbsence = 3 * time.Second
	// catchUpTime allows for a full backup on a busy machine.
	catchUpTime = 2 * time.Minute
)

// followIntervals are the values of --interval; the last is the default.
var followIntervals = []time.Duration{300 * time.Millisecond, time.Second, 5 * time.Second}

// NewBackup returns the task for a backup process that is not running yet.
func NewBackup(a Access, f *testbed.Follower) *Backup {
	return &Backup{Access: a, follower: f, writes: make(map[string][]check.Write), buckets: make(map[string][]check.Write)}
}

// Run writes until running ends. It leaves the backup process running, for CheckArchive.
func (b *Backup) Run(ctx, running context.Context) error {
	b.began = time.Now()
	defer func() { b.ended = time.Now() }()
	return b.each(ctx, backupWriters+2, func(ctx context.Context, c *caller, i int) error {
		node := testbed.AnyNode
		if i%2 == 1 { // every other one through a node
			node = i / 2 % b.Nodes
		}
		if err := c.connect(ctx, node); err != nil {
			return err
		}
		switch i {
		case backupWriters:
			return b.restartFollower(ctx, running, c)
		case backupWriters + 1:
			return b.changeBuckets(ctx, running, c)
		}
		return b.changeKeys(ctx, running, c, fmt.Sprint("w", i))
	})
}

func between(random *rand.Rand, shortest, longest time.Duration) time.Duration {
	return shortest + time.Duration(random.Int64N(int64(longest-shortest)))
}

// restartFollower starts the backup process, and stops and restarts it until running ends.
func (b *Backup) restartFollower(ctx, running context.Context, c *caller) error {
	for n := 0; ctx.Err() == nil; n++ {
		// On a busy machine, a full backup takes longer than longestFollowing. So a process may close the gap that the
		// one before it left open, and then follows for at least as long as that took.
		inherited := b.follower.HasOpenGap()
		if err := b.follower.Start(followIntervals[c.rand.IntN(len(followIntervals))]); err != nil {
			return err
		}
		began := time.Now()
		b.followWhile(running, func() bool { return inherited && b.follower.HasOpenGap() && time.Since(began) < catchUpTime })

		end := time.Now().Add(max(between(c.rand, shortestFollowing, longestFollowing), time.Since(began)))
		b.followWhile(running, func() bool { return time.Now().Before(end) })
		if running.Err() != nil {
			return nil
		}

		if b.LongAbsences && n%absenceCycle == 2 {
			if err := b.stayAway(running); err != nil {
				return err
			}
			continue
		}
		kill := c.rand.IntN(3) > 0
		if err := b.follower.Stop(kill); err != nil {
			return err
		}
		if kill {
			b.killed++
		} else {
			b.stopped++
		}
		wait.For(running, between(c.rand, 0, usualAbsence))
		if n%absenceCycle == 1 {
			if err := b.flood(ctx, running, c); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// followWhile waits for as long as a condition holds, unless the backup process exits or running ends.
func (b *Backup) followWhile(running context.Context, holds func() bool) {
	for b.follower.Running() && holds() {
		if !wait.For(running, openPause) {
			return
		}
	}
}

// stayAway stops the backup process for longAbsence.
func (b *Backup) stayAway(running context.Context) error {
	b.stopped++
	err := b.follower.Stop(false)
	wait.For(running, longAbsence)
	return err
}

// flood writes so much to one shard that the absent backup process misses changes.
func (b *Backup) flood(ctx, running context.Context, c *caller) error {
	b.floods++
	b.follower.Note("flooding a shard")
	running, cancel := context.WithTimeout(running, longestFlood)
	defer cancel()
	key := fmt.Sprintf("flood/{%d}", c.rand.IntN(backupTags))
	change := kv.Change{Key: key, Do: kv.ChangeSet, Value: padded(fmt.Sprint("flood", b.floods), floodValueBytes)}
	for n := 0; n < floodValues && running.Err() == nil; n++ {
		if n > 0 { // a small command whose event has the whole value
			change.Do, change.TTL = kv.ChangeTTL, time.Duration(n)*time.Hour
		}
		w, err := settle(ctx, c.client, c.route.Bucket, change)
		if Explained(err) { // waiting for full disks would keep the follower away from that fault
			return nil
		}
		if err != nil {
			return err
		}
		b.record(b.writes, "flood", w)
	}
	return nil
}

func (b *Backup) record(in map[string][]check.Write, name string, w check.Write) {
	b.mu.Lock()
	defer b.mu.Unlock()
	in[name] = append(in[name], w)
}

// changeKeys is a writer.
func (b *Backup) changeKeys(ctx, running context.Context, c *caller, writer string) error {
	var last kv.Change
	for n := 0; rest(running, backupPace) && ctx.Err() == nil; n++ {
		changes := nextChanges(c.rand, writer, n, last)
		w, err := settle(ctx, c.client, c.route.Bucket, changes...)
		if Explained(err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("write %d of %s via %s: %w", n, writer, c.route.Name, err)
		}
		b.record(b.writes, writer, w)
		last = changes[0]
	}
	return nil
}

// nextChanges returns a writer's next write. A change of a TTL has the pair's value and type, for the history.
func nextChanges(random *rand.Rand, writer string, n int, last kv.Change) []kv.Change {
	tag := fmt.Sprintf("%s/{%d}", writer, random.IntN(backupTags))
	id := fmt.Sprintf("%s-%d", writer, n)
	longTTL := between(random, time.Hour, 10*time.Hour)
	var changes []kv.Change
	for _, key := range random.Perm(keysOfATag) {
		changes = append(changes, kv.Change{Key: fmt.Sprint(tag, key), Do: kv.ChangeSet, Value: []byte(id)})
	}
	first := &changes[0]
	switch choice := random.IntN(200); {
	case choice == 0:
		const smallest, largest = 100 << 10, 600 << 10 // on both sides of the size of a log entry
		first.Value = padded(id, smallest+random.IntN(largest-smallest))
	case choice < 40:
		*first = kv.Change{Key: first.Key, Do: kv.ChangeDelete}
	case choice < 80:
		changes[1] = kv.Change{Key: changes[1].Key, Do: kv.ChangeDelete}
		return changes[:2+random.IntN(3)]
	case choice < 100:
		first.Type = kv.TypeHash
		first.Value = kv.AppendHash(nil, []kv.Field{{Name: []byte("id"), Value: []byte(id)}})
	case choice < 115:
		first.TTL = longTTL
	case choice < 125:
		first.TTL = deletingTTL
	case choice < 140 && last.Do == kv.ChangeSet && last.TTL != deletingTTL:
		*first = last
		first.Do, first.TTL = kv.ChangeTTL, longTTL
	case choice < 150:
		first.Key = tag + id // never overwritten, so that any later moment shows its loss
	}
	return changes[:1]
}

func padded(id string, size int) []byte {
	value := make([]byte, size)
	copy(value, id)
	return value
}

// contentOf identifies a value in few bytes.
func contentOf(value []byte, t kv.Type) string {
	const maxQuoted = 16
	return fmt.Sprintf("%q (type %d, %d bytes, CRC %08x)", value[:min(len(value), maxQuoted)], t, len(value), crc32.ChecksumIEEE(value))
}

// settle makes an atomic change, and retries it until its outcome is known. If a fault explains the error, the
// change was not applied.
func settle(ctx context.Context, one *client.Client, to *client.Bucket, changes ...kv.Change) (w check.Write, err error) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	sent := make([]kv.Change, len(changes))
	for i, c := range changes {
		sent[i] = c
		if c.Do == kv.ChangeTTL {
			sent[i] = kv.Change{Key: c.Key, Do: c.Do, TTL: c.TTL}
		}
	}
	w.Began = time.Now()
	err = within(ctx, largeTime, func(ctx context.Context) error {
		_, err := to.Change(ctx, sent...)
		return err
	})
	for errors.Is(err, kv.ErrUnknown) {
		if ctx.Err() != nil || !retryable(err) { // not wrapped, because callers tolerate such errors
			return w, errors.New("a write has no outcome: " + err.Error())
		}
		failed := err
		err = within(ctx, largeTime, func(ctx context.Context) error {
			_, err := one.Retry(ctx, failed)
			return err
		})
	}
	if err != nil {
		return w, err
	}
	w.Acknowledged = time.Now()
	w.Pairs = make(map[string]*check.Pair)
	for _, c := range changes {
		p := &check.Pair{Content: contentOf(c.Value, c.Type)}
		switch {
		case c.Do == kv.ChangeDelete || c.TTL == deletingTTL:
			p = nil
		case c.TTL > 0:
			p.Earliest, p.Latest = w.Began.Add(c.TTL), w.Acknowledged.Add(c.TTL)
		}
		w.Pairs[c.Key] = p
	}
	return w, nil
}

// Done returns the number of writes.
func (b *Backup) Done() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, writes := range b.writes {
		n += len(writes)
	}
	return n
}

func (b *Backup) String() string {
	return fmt.Sprintf("backup: %d writes; the backup process was killed %d times and stopped %d times, with %d floods while it was away",
		b.Done(), b.killed, b.stopped, b.floods)
}
