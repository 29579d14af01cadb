package replica

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A change may require that a key has stayed missing since a read (kv.Change.Absence). Only the leader has tracked that key
// (fsm/read_absences.go), so it decides when it gives the change its place in the log, and writes its verdict into the
// command. The store knows only the applied entries. If an earlier one may still set the key, the leader first waits
// until that is applied. That is rare, and makes the verdict exact.

// unapplied has the rounds that Raft has got, and that may not be applied yet. Only the goroutine that appends uses it.
type unapplied struct{ rounds []*round }

// round is the commands of one call of Append.
type round struct {
	commands atomic.Pointer[[][]byte] // nil once Raft has answered them
	given    int                      // how many of them Raft has got
	scanned  int                      // how many of those are applied, or are in keys and slots

	keys  map[uint64]bool // the hashes of the keys that they may set
	slots []uint16        // the slots in which they may set any key
}

// begin adds a round, and forgets those that have ended.
func (u *unapplied) begin(commands [][]byte) *round {
	r := new(round)
	r.commands.Store(&commands)
	u.rounds = append(slices.DeleteFunc(u.rounds, func(r *round) bool { return r.commands.Load() == nil }), r)
	return r
}

// clear records that all commands so far are applied.
func (u *unapplied) clear() {
	for _, r := range u.rounds {
		r.scanned, r.keys, r.slots = r.given, nil, nil
	}
}

// maySet reports whether a command that may not be applied yet may set one of the keys with an absence.
func (u *unapplied) maySet(p *codec.ChangePiece) bool {
	for _, r := range u.rounds {
		commands := r.commands.Load()
		if commands == nil {
			continue
		}
		for ; r.scanned < r.given; r.scanned++ {
			r.scan((*commands)[r.scanned])
		}
		for i := range p.Absences() {
			if hash, _ := p.Absence(i); r.keys[hash] || slices.Contains(r.slots, sharding.SlotOf(hash)) {
				return true
			}
		}
	}
	return false
}

// scan records the keys that a command may set.
func (r *round) scan(command []byte) {
	w, err := codec.DecodeWrite(command)
	if err != nil || w.Kind == codec.KindPiece || w.Kind == codec.KindChangePiece || !codec.AddsData(command) {
		return
	}
	if r.keys == nil {
		r.keys = make(map[uint64]bool, w.Count)
	}
	for key, _, ok := w.Next(); ok; key, _, ok = w.Next() {
		switch hash := sharding.Hash(w.Bucket, key); {
		case w.Piece != nil && w.Piece.Offset > 0: // the other keys are in its pieces
			r.slots = append(r.slots, sharding.SlotOf(hash))
			return
		case !w.Kind.OfChange() || w.Do == kv.ChangeSet:
			r.keys[hash] = true
		}
	}
}

// judge returns the entry to append next, with a verdict if it needs one. It returns false if it cannot decide in time.
func (p proposer) judge(entry []byte, timeout time.Duration) (_ []byte, ok bool) {
	if codec.KindOf(entry) != codec.KindChangeEnd || p.r.data == nil {
		return entry, true
	}
	w, err := codec.DecodeWrite(entry)
	if err != nil || w.Piece.Absences() == 0 {
		return entry, true
	}
	term := p.group.CurrentTerm()
	// A round leaves unapplied only after the store has noted its keys, so the store is asked last. Asking it
	// first too saves the wait if several clients compete for a key.
	if p.r.data.StillAbsent(w.Piece) && (!p.r.announced(p.group) || p.unapplied.maySet(w.Piece)) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		if p.r.announce(ctx, p.group) != nil { // its entry is applied after all earlier ones
			return nil, false
		}
		p.unapplied.clear()
	}
	if !p.r.data.StillAbsent(w.Piece) {
		return codec.WithVerdict(entry, codec.Existed), true
	}
	return codec.WithVerdict(entry, term), true
}
