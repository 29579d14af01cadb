package fsm

import (
	"encoding/hex"
	"testing"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// nextEntries returns commands as the next entries of a shard.
func nextEntries(d *Data, commands ...[]byte) (entries []Entry) {
	for i, command := range commands {
		entries = append(entries, Entry{Index: d.Position().Index + 1 + uint64(i), Term: 1, Command: command})
	}
	return entries
}

func TestASpilledSessionAppliesNothingTwice(t *testing.T) {
	for where, move := range map[string]func(*testing.T, *Data) *Data{
		"write buffer": func(_ *testing.T, d *Data) *Data { return d },
		"Pebble": func(t *testing.T, d *Data) *Data {
			testkit.Must(t, d.Drain())
			return d
		},
		"snapshot": func(t *testing.T, d *Data) *Data {
			s := openMem(t)
			install(t, s, 1, streamed(t, d))
			if got, want := dataOf(t, s, 1).SessionBytes(), d.SessionBytes(); got != want {
				t.Errorf("the restored sessions have %d bytes, want %d", got, want)
			}
			return dataOf(t, s, 1)
		},
		"child": func(t *testing.T, d *Data) *Data {
			testkit.Must(t, run1(t, d, codec.AppendSplit(nil, 2, 1, nil)).Err)
			return dataOf(t, d.store, 2)
		},
	} {
		t.Run(where, func(t *testing.T) {
			d := leading(t, openMem(t), 1)
			mustApply(t, d, nextEntries(d, add(by(1, 1, 0), 1), add(by(2, 1, 0), 1), add(by(3, 1, 0), 1),
				add(codec.Origin{Client: 3, Seq: 2, Acked: 1}, 1), AppendSpill(nil))...)
			d = move(t, d)
			if n := len(d.state.Sessions()); n != 0 {
				t.Fatalf("%d sessions are in memory, want none", n)
			}
			wantResult(t, "a late copy", run1(t, d, add(by(1, 1, 0), 1)), 1, nil)
			wantResult(t, "a call's next command", run1(t, d, add(by(2, 1, 1), 1)), 5, nil)
			wantResult(t, "an acknowledged call", run1(t, d, add(by(3, 1, 0), 1)), 0, ErrForgotten)
			wantResult(t, "a new client", run1(t, d, add(by(4, 1, 0), 1)), 6, nil)
			if got, want := sessionOf(d, 1).Calls[0].Inherited > 0, where == "child"; got != want {
				t.Errorf("the first command is inherited: got %v, want %v", got, want)
			}
			if rows := rowsOf(t, d.store, d.shard, layout.TagSpilled); len(rows) > 0 || d.SessionBytes() != sessionBytesInMemory(d) {
				t.Errorf("still spilled: %q, counted as %d bytes", rows, d.SessionBytes()-sessionBytesInMemory(d))
			}
		})
	}
}

func TestSpillsDoNotDependOnBatches(t *testing.T) {
	together, apart := leading(t, openMem(t), 1), leading(t, openMem(t), 1)
	var commands [][]byte
	for i := range uint64(30) { // clients return after shorter and longer times
		commands = append(commands, add(by(1+i*i%7, 1+i%2, 0), 1), AppendSpill(nil), add(by(1+i%11, 1, 0), 1))
	}
	entries := nextEntries(together, commands...)
	for i := range entries {
		entries[i].Time = uint64(i) * apply.RetryWindow / 10
	}
	for i, got := range together.Apply(entries) {
		wantResult(t, "in one batch", got, apart.Apply(entries[i : i+1])[0].Value, nil)
	}
	if hashOf(t, together) != hashOf(t, apart) || together.SessionBytes() != apart.SessionBytes() {
		t.Errorf("the states differ:\n%q\n%q", dump(t, together.store), dump(t, apart.store))
	}
}

func TestSpilledSessionsOutlastTheRetryWindow(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	const lastMoment = apply.RetryWindow - 1 // the end of the first period
	piece := codec.AppendPiece(nil, by(3, 1, 0), 1, 0, kv.Pair{Key: "k", Value: []byte("v")})
	for _, command := range [][]byte{piece, add(by(1, 1, 0), 1), add(by(2, 1, 0), 1), AppendSpill(nil)} {
		testkit.Must(t, runAt(t, d, lastMoment, command).Err)
	}
	wantResult(t, "a late copy", runAt(t, d, lastMoment+apply.RetryWindow, add(by(1, 1, 0), 1)), 1, nil)
	runAt(t, d, 2*apply.RetryWindow, add(codec.Origin{}, 1))
	if rows := rowsOf(t, s, 1, layout.TagSpilled); len(rows) > 0 || d.SessionBytes() != sessionBytesInMemory(d) {
		t.Errorf("still spilled: %q, counted as %d bytes", rows, d.SessionBytes()-sessionBytesInMemory(d))
	}
	if len(rowsOf(t, s, 1, layout.TagPiece)) != 1 || sessionOf(d, 3) == nil {
		t.Error("the session with an unfinished value is lost")
	}
}

func TestSpillCommand(t *testing.T) {
	if got, want := hex.EncodeToString(AppendSpill(nil)), "022b"+"00001000"+"00100000"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	wantResult(t, "a truncated one", run1(t, leading(t, openMem(t), 1), AppendSpill(nil)[:7]), 0, kv.ErrInvalid)
}

// addClients lets spillSessions new clients write once.
func addClients(t tb, d *Data) {
	commands := make([][]byte, apply.SpillSessions)
	for i := range commands {
		commands[i] = codec.AppendSet(nil, by(d.Position().Index+uint64(i), 1, 0), 1, nil)
	}
	mustApply(t, d, nextEntries(d, commands...)...)
}
