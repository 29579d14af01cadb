package apply

import (
	"fmt"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/keyresult"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// MaxKeyResultBytes limits the results of single keys that one session stores. Coordinators stay below it.
const MaxKeyResultBytes = 1 << 20

// updateMany applies a swap-many or increment-many command, each key on its own.
func (st *State) updateMany(b *Batch, e *Entry, w *codec.Write) (Result, error) {
	if s := st.sessions.byClient[w.Origin.Client]; s != nil && s.keyResultBytes()+w.Count*keyresult.MaxBytes > MaxKeyResultBytes {
		return Result{Err: fmt.Errorf("%w: the unacknowledged results of a session may have at most %d bytes", kv.ErrTooLarge, MaxKeyResultBytes)}, nil
	}
	keys, err := keysOfCommand(e.Command)
	if err != nil {
		return Result{}, err
	}
	results := keyresult.List{Bytes: make([]byte, 0, keyresult.MaxBytes+3*w.Count)} // enough for most
	// An increment reads the whole value, and a batch remembers only a few large ones. The leader's limit
	// misses values that were still in its log, so a repeated key must not be read again.
	notNumbers := make(map[string]bool)
	complete := true
	for _, start := range b.PairStarts(w.Bucket, keys, rowStartBytes) {
		key, value, _ := w.Next()
		if notNumbers[string(key)] {
			results.Add(w.Position, keyresult.Result{Status: keyresult.Mismatch})
			continue
		}
		at := st.borrowPairKey(w.Bucket, sharding.Hash(w.Bucket, key), key)
		r, err := st.updateOne(b, e, w, at, start, value)
		if err != nil {
			return Result{}, err
		}
		if r.Status == keyresult.Mismatch && w.Kind.Increments() {
			notNumbers[string(key)] = true
		}
		complete = complete && r.Status != keyresult.Missing
		results.Add(w.Position, r)
	}
	if !complete {
		return Result{Err: errLostInput}, nil
	}
	return Result{KeyResults: results.Bytes}, nil
}

// keysOfCommand returns the keys of a client's command.
func keysOfCommand(command []byte) ([][]byte, error) {
	w, err := DecodeWrite(command)
	if err != nil {
		return nil, err
	}
	keys := make([][]byte, 0, w.Count)
	for key, _, ok := w.Next(); ok; key, _, ok = w.Next() {
		keys = append(keys, key)
	}
	return keys, w.Err()
}

// updateOne decides the key whose disk key is at. The result is missing only if a recovery has lost the pair.
func (st *State) updateOne(b *Batch, e *Entry, w *codec.Write, at, start, value []byte) (keyresult.Result, error) {
	if st.Recovery != nil { // a lost pair must not cost the other keys of the command
		alone := Entry{Command: codec.AppendIncrement(nil, w.Origin, w.Bucket, string(at[layout.PairBytes:]), 0)}
		if leftOut, err := st.leaveOutIfLost(b, &alone, nil); leftOut || err != nil {
			return keyresult.Result{}, err
		}
	}
	old, err := b.pairAfter(at, start, w.Kind.Increments())
	if err != nil {
		return keyresult.Result{}, err
	}
	old = layout.SeenAt(old, st.timeOf(w.Bucket))
	if w.Kind.Increments() {
		return st.addTo(b, e, w, at, old)
	}
	// Nobody has read a value that this entry wrote. Replacing it would give two values the same version.
	version := numbering.Version(w.Bucket, e.Index)
	if old.Version != w.Version || old.Version == version {
		return keyresult.Result{Status: keyresult.Mismatch}, nil
	}
	err = st.setFor(b, e, w, at, layout.Pair{Value: value, Type: w.Type, End: old.End, Remainder: old.Remainder})
	return keyresult.Result{Status: keyresult.Written, Value: version}, err
}

func (s *Session) keyResultBytes() (size int) {
	for i := range s.Calls {
		size += len(s.Calls[i].keyResults)
	}
	return size
}
