//go:build linux

package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	bolt "go.etcd.io/bbolt"

	"github.com/manykv/manykv/internal/testkit"
)

const (
	// rounds is how often each program is killed and loses power.
	rounds = 10
	// maxAcks is how many batches a program has acknowledged when it is killed, at most.
	maxAcks = 30
	// walSegment holds all that raft-wal is given here. v0.4.2 refuses to append
	// after a crash between the last sync of a segment and the next segment
	// (package raftlog mends that before it opens one); this test met it in 6 rounds.
	walSegment = 64 << 20
	// memTable is small, so that there are flushes and new manifests.
	memTable = 64 << 10
	// maxEntry makes entries of less than a sector and of several blocks.
	maxEntry = 10_000
)

// logStore keeps entries with the numbers 1, 2, 3, …
type logStore interface {
	last() (uint64, error)
	get(i uint64) ([]byte, error)
	append(first uint64, entries [][]byte) error // durable when it returns
}

// entryOf is what entry i must be.
func entryOf(i uint64) []byte {
	r := rand.NewChaCha8([32]byte(append(key(i), make([]byte, 24)...)))
	data := make([]byte, 1+r.Uint64()%maxEntry)
	r.Read(data)
	return data
}

// appendTo is a program that checks every entry that is there, says how many
// there are, and appends more, until it is killed. It says when a batch is in.
func appendTo(s logStore, err error) error {
	if err != nil {
		return err
	}
	last, err := s.last()
	if err != nil {
		return err
	}
	for i := uint64(1); i <= last; i++ {
		if got, err := s.get(i); err != nil || !bytes.Equal(got, entryOf(i)) {
			return fmt.Errorf("entry %d of %d: %d bytes, want %d that differ, %w", i, last, len(got), len(entryOf(i)), err)
		}
	}
	for {
		fmt.Println(last)
		var batch [][]byte
		for i := range 1 + last%4 {
			batch = append(batch, entryOf(last+1+i))
		}
		if err := s.append(last+1, batch); err != nil {
			return err
		}
		last += uint64(len(batch))
	}
}

// TestPrograms kills programs, cuts the power, and starts them again: what they
// acknowledged is there.
func TestPrograms(t *testing.T) {
	for seed, name := range []string{"bbolt", "raft-wal", "pebble"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := openDisk(t, Config{Seed: uint64(seed)})
			p := &program{d: d, name: name}
			for round := range rounds {
				r := rand.New(rand.NewPCG(uint64(seed), uint64(round)))
				end := p.kill
				if round%2 == 0 {
					end = p.killInSync
				}
				if err := p.round(1+r.IntN(maxAcks), end); err != nil {
					t.Fatalf("round %d: %v", round, err)
				}
			}
			if p.acked == 0 || p.lost == 0 {
				t.Errorf("%d entries, and the cuts took %d blocks, want some of both", p.acked, p.lost)
			}
			t.Logf("%d entries, the cuts took %d blocks", p.acked, p.lost)
		})
	}
}

// TestNoSync: a program that acknowledges what it did not sync is caught.
func TestNoSync(t *testing.T) {
	p := &program{d: openDisk(t, Config{Seed: 1}), name: "bbolt-nosync"}
	for round := range rounds {
		if err := p.round(maxAcks, p.kill); err != nil {
			t.Logf("round %d: %v", round, err)
			return
		}
	}
	t.Errorf("%d entries were acknowledged in %d rounds without a sync, and none was missed", p.acked, rounds)
}

// program is a program that is started, loses power and is started again.
type program struct {
	d     *testDisk
	name  string
	acked uint64 // entries that it acknowledged
	lost  int64  // blocks that the cuts took, at least in part
}

// round starts the program, which must have the entries that it acknowledged
// before, ends it when it has acknowledged so many batches more, and cuts the power.
func (p *program) round(batches int, end func(c *child)) error {
	p.d.t.Helper()
	c := start(p.d.t, p.name, p.d.mount)
	said := 0
	for line, ok := c.next(); ok; line, ok = c.next() {
		var last uint64
		if _, err := fmt.Sscan(line, &last); err != nil {
			return errors.New(line)
		}
		if last < p.acked {
			return fmt.Errorf("%d entries are there, but %d were acknowledged", last, p.acked)
		}
		p.acked = last
		said++
		if said == batches {
			end(c)
		}
	}
	if said < batches {
		return fmt.Errorf("the program ended by itself after %d batches", said)
	}
	c.kill()
	p.cut() // which killInSync did already: then there is nothing to lose
	return nil
}

// cut cuts the power.
func (p *program) cut() {
	lost := p.d.cut()
	p.lost += lost.Blocks.Lost + lost.Torn
}

// kill kills the program wherever it is.
func (p *program) kill(c *child) { c.cmd.Process.Kill() }

// killInSync cuts the power while the program waits for a sync, which has done
// nothing yet.
func (p *program) killInSync(c *child) {
	before := p.d.Stats().Faults
	testkit.Must(p.d.t, p.d.SetFault(Fault{On: OnSync, Hang: true}))
	testkit.Await(p.d.t, "a sync hangs", func() bool { return p.d.Stats().Faults > before })
	c.cmd.Process.Kill() // it is dead when the sync ends
	p.cut()
	p.d.ClearFaults()
}

type boltLog struct{ db *bolt.DB }

var boltBucket = []byte("log")

// openBolt opens a database. bbolt does not sync the directory of a new file.
func openBolt(dir string, noSync bool) (logStore, error) {
	db, err := bolt.Open(filepath.Join(dir, "bolt.db"), 0o600, &bolt.Options{NoSync: noSync})
	if err != nil {
		return nil, err
	}
	err = db.Update(func(tx *bolt.Tx) error {
		_, err := tx.CreateBucketIfNotExists(boltBucket)
		return err
	})
	return boltLog{db}, errors.Join(err, syncDir(dir))
}

func key(i uint64) []byte { return binary.BigEndian.AppendUint64(nil, i) }

func (l boltLog) last() (last uint64, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		if k, _ := tx.Bucket(boltBucket).Cursor().Last(); k != nil {
			last = binary.BigEndian.Uint64(k)
		}
		return nil
	})
	return last, err
}

func (l boltLog) get(i uint64) (data []byte, err error) {
	err = l.db.View(func(tx *bolt.Tx) error {
		data = bytes.Clone(tx.Bucket(boltBucket).Get(key(i)))
		return nil
	})
	return data, err
}

func (l boltLog) append(first uint64, entries [][]byte) error {
	return l.db.Update(func(tx *bolt.Tx) error {
		for i, e := range entries {
			if err := tx.Bucket(boltBucket).Put(key(first+uint64(i)), e); err != nil {
				return err
			}
		}
		return nil
	})
}

type walLog struct{ w *wal.WAL }

func openWAL(dir string) (logStore, error) {
	w, err := wal.Open(dir, wal.WithSegmentSize(walSegment))
	return walLog{w}, err
}

func (l walLog) last() (uint64, error) { return l.w.LastIndex() }

func (l walLog) get(i uint64) ([]byte, error) {
	var entry raft.Log
	err := l.w.GetLog(i, &entry)
	return entry.Data, err
}

func (l walLog) append(first uint64, entries [][]byte) error {
	var logs []*raft.Log
	for i, e := range entries {
		logs = append(logs, &raft.Log{Index: first + uint64(i), Data: e})
	}
	return l.w.StoreLogs(logs)
}

type pebbleLog struct{ db *pebble.DB }

func openPebble(dir string) (logStore, error) {
	db, err := pebble.Open(dir, &pebble.Options{MemTableSize: memTable, Logger: quiet{}})
	return pebbleLog{db}, err
}

// quiet drops what Pebble logs.
type quiet struct{}

func (quiet) Infof(string, ...any)  {}
func (quiet) Errorf(string, ...any) {}
func (quiet) Fatalf(format string, args ...any) {
	fmt.Println("error: " + strings.ReplaceAll(fmt.Sprintf(format, args...), "\n", " "))
	os.Exit(1)
}

func (l pebbleLog) last() (last uint64, err error) {
	it, err := l.db.NewIter(nil)
	if err != nil {
		return 0, err
	}
	if it.Last() {
		last = binary.BigEndian.Uint64(it.Key())
	}
	return last, it.Close()
}

func (l pebbleLog) get(i uint64) ([]byte, error) {
	data, closer, err := l.db.Get(key(i))
	if err != nil {
		return nil, err
	}
	return bytes.Clone(data), closer.Close()
}

func (l pebbleLog) append(first uint64, entries [][]byte) error {
	b := l.db.NewBatch()
	for i, e := range entries {
		if err := b.Set(key(first+uint64(i)), e, nil); err != nil {
			return err
		}
	}
	return errors.Join(b.Commit(pebble.Sync), b.Close())
}
