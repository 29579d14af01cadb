package raftlog

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"
)

func candidate(term uint64) string { return fmt.Sprint("node-", term) }

// crashEntry returns the entry that the child writes at index in term. Some of them fill a segment,
// so that some kills hit a rotation.
func crashEntry(shard uint32, index, term uint64) *raft.Log {
	size := int(index*131+term) % 3000
	if index%64 == 0 {
		size = smallSegment
	}
	return entryOf(shard, index, term, size)
}

// TestCrashChild is the process that gets killed; run directly it does nothing.
func TestCrashChild(t *testing.T) {
	store := os.Getenv(crashEnv)
	if store == "" {
		t.Skip("started by TestCrash only")
	}
	l, v, err := openCrash(store, os.Getenv(crashDirEnv))
	if err != nil {
		t.Fatal(err)
	}
	failed := make(chan error, crashShards+1)
	for shard := uint32(1); shard <= crashShards; shard++ {
		w := crashWriter{log: l, shard: shard, votes: v.Shard(shard)}
		go func() { failed <- w.run() }()
	}
	go func() {
		for range l.Full() {
			if _, err := l.Reclaim(unlimited); err != nil {
				failed <- err
				return
			}
		}
	}()
	t.Fatal(<-failed) // until killed
}

func openCrash(store, dir string) (*Log, *Votes, error) {
	cfg, err := Config{Dir: dir, Store: store}.withDefaults()
	if err != nil {
		return nil, nil, err
	}
	j, err := openJournal(cfg, smallSegment)
	if err != nil {
		return nil, nil, err
	}
	l := newLog(cfg, j)
	l.limit, l.commitBytes = crashJournalBytes, 100<<10
	if store == StoreBolt {
		l.deletePiece = 50
	}
	if l, err = start(l, cfg); err != nil {
		return nil, nil, err
	}
	v, err := OpenVotes(VotesConfig{Path: filepath.Join(dir, "votes.db")})
	return l, v, err
}

// crashWriter changes one shard, one term after the other.
type crashWriter struct {
	log   *Log
	shard uint32
	votes *ShardVotes
	stay  *Shard
	term  uint64
}

func (w *crashWriter) say(kind rune, first, last uint64) error {
	_, err := fmt.Println(ack{kind, w.shard, w.stay.replica.generation, first, last, w.term})
	return err
}

func (w *crashWriter) run() error {
	term, err := w.votes.GetUint64([]byte(keyLastVoteTerm))
	if err != nil && err.Error() != "not found" {
		return err
	}
	for w.term = term + 1; ; w.term++ {
		w.stay = w.log.Shard(w.shard)
		steps := []func() error{w.vote, w.append, w.append, w.append, w.append, w.trim, w.cut}
		if rand.IntN(30) == 0 {
			steps = append(steps, w.drop)
		}
		for _, step := range steps {
			if err := step(); err != nil {
				return err
			}
		}
	}
}

func (w *crashWriter) vote() error {
	if err := w.votes.SetUint64([]byte(keyLastVoteTerm), w.term); err != nil {
		return err
	}
	if err := w.votes.Set([]byte(keyLastVoteCand), []byte(candidate(w.term))); err != nil {
		return err
	}
	return w.say(ackVote, 0, 0)
}

func (w *crashWriter) append() error {
	_, last, err := w.stay.bounds()
	if err != nil {
		return err
	}
	var entries []*raft.Log
	for i := range uint64(rand.IntN(5) + 1) {
		entries = append(entries, crashEntry(w.shard, last+1+i, w.term))
	}
	if err := w.stay.StoreLogs(entries); err != nil {
		return err
	}
	return w.say(ackAppend, entries[0].Index, entries[len(entries)-1].Index)
}

func (w *crashWriter) trim() error {
	first, last, err := w.stay.bounds()
	if err != nil || last-first < 2*crashKeep {
		return err
	}
	to := last - crashKeep
	if err := w.say(ackWillTrim, to+1, 0); err != nil {
		return err
	}
	if err := w.stay.DeleteRange(first, to); err != nil {
		return err
	}
	return w.say(ackTrim, to+1, 0)
}

func (w *crashWriter) cut() error {
	_, last, err := w.stay.bounds()
	if err != nil {
		return err
	}
	from := last - rand.Uint64N(4)
	if err := w.say(ackWillCut, from, 0); err != nil {
		return err
	}
	if err := w.stay.DeleteRange(from, last); err != nil {
		return err
	}
	return w.say(ackCut, from, 0)
}

func (w *crashWriter) drop() error {
	if err := w.say(ackWillDrop, 0, 0); err != nil {
		return err
	}
	if err := w.stay.Drop(); err != nil {
		return err
	}
	return w.say(ackDrop, 0, 0)
}
