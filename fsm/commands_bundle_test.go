package fsm

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/fsm/internal/rowtable"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// setBy is a command that sets a pair of bucket 1.
func setBy(o codec.Origin, key, value string) []byte {
	return codec.AppendSet(nil, o, 1, []kv.Pair{{Key: key, Value: []byte(value)}})
}

// Each command of a bundle is applied or refused separately, the last one for a key wins, and the
// entry's index is the version of all.
func TestCommandsOfABundle(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	run1(t, d, codec.AppendDrop(nil, 2))
	run1(t, d, setBy(codec.Origin{}, "gone", "1"))
	commands := [][]byte{
		setBy(by(7, 1, 0), "a", "1"),
		codec.AppendSet(nil, by(7, 2, 0), 2, []kv.Pair{{Key: "a", Value: []byte("2")}}),
		setBy(by(7, 3, 1), "b", "3"),
		setBy(by(7, 4, 0), "a", "4"),
		append(setBy(by(7, 5, 0), "b", "5"), 0),
		codec.AppendDelete(nil, by(7, 6, 0), 1, []string{"gone"}),
		setBy(by(7, 1, 0), "a", "1"), // again
	}
	want := []error{nil, kv.ErrNoSuchStore, ErrOutOfOrder, nil, kv.ErrInvalid, nil, nil}
	r := run1(t, d, codec.AppendBundle(nil, commands))
	if r.Err != nil || len(r.Each) != len(want) {
		t.Fatalf("got %+v, want a result for each of %d", r, len(want))
	}
	for i, each := range r.Each {
		if !errors.Is(each.Err, want[i]) || each.Value != 0 || each.Each != nil {
			t.Errorf("command %d: %+v, want %v", i, each, want[i])
		}
	}
	at := d.Position().Index
	if got, want := look(t, d, 1, "a", "b", "gone"), []string{"4@" + fmt.Sprint(at), "-", "-"}; !slices.Equal(got, want) {
		t.Errorf("the pairs are %q, want %q", got, want)
	}
	// What came in a bundle is remembered for a copy outside of one, and the other way round.
	for i, c := range commands[:6] {
		if got := run1(t, d, c); !errors.Is(got.Err, want[i]) {
			t.Errorf("command %d again: %+v, want %v", i, got, want[i])
		}
	}
	if got, want := look(t, d, 1, "a", "b"), []string{"4@" + fmt.Sprint(at), "-"}; !slices.Equal(got, want) {
		t.Errorf("after copies the pairs are %q, want %q", got, want)
	}
	checkSessions(t, d)
}

// Increments find the newest value, wherever it is, and leave the rows in the write buffer. Their sums are
// remembered for copies.
func TestIncrementsOfABundle(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	mustApply(t, d, set(2, 1, "stored", "10", "buffered", "1", "deleted", "1", "text", "a"))
	if err := d.Drain(); err != nil {
		t.Fatal(err)
	}
	mustApply(t, d, set(3, 1, "buffered", "20", "new", "30"), del(4, 1, "deleted"))
	var commands [][]byte
	for i, key := range []string{"stored", "buffered", "deleted", "text", "stored", "missing"} {
		commands = append(commands, codec.AppendIncrement(nil, by(7, 1, uint32(i)), 1, key, 2))
	}
	for _, what := range []string{"first", "copy"} {
		r := run1(t, d, codec.AppendBundle(nil, commands))
		for i, sum := range []uint64{12, 22, 2, 0, 14, 2} {
			var refusal error
			if sum == 0 {
				refusal = kv.ErrInvalid
			}
			wantResult(t, fmt.Sprintf("%s of increment %d", what, i), r.Each[i], sum, refusal)
		}
	}
	if pebbleHas(t, s, d, "new") || pebbleHas(t, s, d, "missing") {
		t.Error("the increments moved rows to Pebble")
	}
}

// Rows of a batch whose keys have the same hash are told apart.
func TestRowsOfABatchWithOneHash(t *testing.T) {
	b := rowBatch{rows: []rowtable.Write{{Key: []byte("____a"), Value: []byte("1"), Hash: 7}, {Key: []byte("____b"), Value: []byte("2"), Hash: 7}}}
	for key, want := range map[string]string{"____a": "1", "____b": "2", "____c": ""} {
		if value, found := b.find(7, []byte(key)); string(value) != want || found != (want != "") {
			t.Errorf("%s: %q, %v, want %q", key, value, found, want)
		}
	}
}

// Nothing is applied of a bundle that is malformed, or contains a command that is not allowed in
// one.
func TestMalformedBundles(t *testing.T) {
	s := openMem(t)
	d := leading(t, s, 1)
	good := setBy(by(7, 1, 0), "a", "1")
	whole := codec.AppendBundle(nil, [][]byte{good})
	for name, command := range map[string][]byte{
		"cut short":       whole[:len(whole)-1],
		"bytes left over": append(slices.Clone(whole), 0),
		"a swap":          codec.AppendBundle(nil, [][]byte{good, codec.AppendSwap(nil, by(7, 2, 0), 1, 0, kv.Pair{Key: "a"})}),
		"a drop":          codec.AppendBundle(nil, [][]byte{good, codec.AppendDrop(nil, 1)}),
		"no commands":     codec.AppendBundle(nil, nil),
		"a bundle":        codec.AppendBundle(nil, [][]byte{good, whole}),
	} {
		if r := run1(t, d, command); !errors.Is(r.Err, kv.ErrInvalid) || r.Each != nil {
			t.Errorf("%s: %+v, want %v", name, r, kv.ErrInvalid)
		}
	}
	if got := look(t, d, 1, "a"); got[0] != "-" || len(d.state.Sessions()) != 0 {
		t.Errorf("applied %q, with %d sessions", got, len(d.state.Sessions()))
	}
}
