package codec_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// join joins pieces, whose keys count as being in the slot of their first byte.
func join(pieces ...[]byte) ([]byte, error) {
	j := codec.Joiner{SlotOf: func(_ uint64, key []byte) uint16 { return uint16(key[0]) }}
	for _, piece := range pieces {
		if err := j.Add(piece); err != nil {
			return nil, err
		}
	}
	return j.Command()
}

func cut(entryBytes int, changes ...kv.Change) [][]byte {
	return codec.CutChange(origin, bucket, changes, entryBytes, sharding.HashString)
}

func TestPiecesJoinToTheirChange(t *testing.T) {
	change := rapid.Custom(func(t *rapid.T) kv.Change {
		c := kv.Change{Key: strings.Repeat("k", rapid.IntRange(1, 2000).Draw(t, "key")), Do: kv.ChangeKind(rapid.IntRange(0, 3).Draw(t, "do"))}
		c.Check = rapid.Bool().Draw(t, "check")
		if c.Check {
			c.Absence = rapid.Uint64Max(2).Draw(t, "absence")
		}
		if c.Do == kv.ChangeSet {
			c.Value, c.TTL = make([]byte, rapid.IntRange(0, 20_000).Draw(t, "value")), time.Hour
			for i := range c.Value {
				c.Value[i] = byte(i % 251)
			}
		}
		return c
	})
	rapid.Check(t, func(t *rapid.T) {
		changes, entryBytes := rapid.SliceOfN(change, 1, 20).Draw(t, "changes"), rapid.IntRange(1, 10_000).Draw(t, "entry")
		pieces, whole := cut(entryBytes, changes...), codec.AppendChange(nil, origin, bucket, changes)
		offset := 0
		for i, piece := range pieces {
			w, err := codec.CheckWrite(kv.Limits{}.WithDefaults(), piece)
			if err != nil || w.Piece.Offset != uint64(offset) || w.Origin.Entry != origin.Entry+uint32(i) || (w.Kind == codec.KindChangeEnd) != (i == len(pieces)-1) {
				t.Fatalf("piece %d of %d at byte %d is %+v: %v", i, len(pieces), offset, w, err)
			}
			if len(piece) > max(entryBytes, 5000) || codec.AddsData(piece) != codec.AddsData(whole) || codec.CountsDeleted(piece) != codec.CountsDeleted(whole) {
				t.Fatalf("piece %d has %d bytes, adds data: %t, counts: %t", i, len(piece), codec.AddsData(piece), codec.CountsDeleted(piece))
			}
			offset += len(piece)
		}
		joined, err := join(pieces...)
		got, _ := codec.DecodeWrite(joined)
		want, _ := codec.DecodeWrite(whole)
		gotText, end := readWrite(&got)
		if wantText, _ := readWrite(&want); gotText != wantText || err != nil || end != nil {
			t.Fatalf("joined to %.200s, want %.200s: %v, %v", gotText, wantText, err, end)
		}
	})
}

func TestTheLargestEndFitsIntoACommand(t *testing.T) {
	changes := slices.Repeat([]kv.Change{{Key: "k", Check: true, Absence: 1}}, codec.MaxAbsences)
	changes = append(changes, kv.Change{Key: strings.Repeat("k", kv.MaxKeyBytes), Do: kv.ChangeSet, Value: make([]byte, kv.MaxValueBytes)})
	for i, piece := range cut(kv.MaxCommandBytes, changes...) {
		if _, err := codec.CheckWrite(kv.Limits{KeyBytes: kv.MaxKeyBytes}.WithDefaults(), piece); err != nil {
			t.Fatalf("piece %d: %v", i, err)
		}
	}
}

func TestPiecesAreCheckedAgainstTheWhole(t *testing.T) {
	set := func(key string, bytes int) kv.Change {
		return kv.Change{Key: key, Do: kv.ChangeSet, Value: make([]byte, bytes)}
	}
	pieces := cut(1, set("k", 3000))
	const kindsAt = 2 + 36 + 16
	disguised := bytes.Clone(pieces[0])
	disguised[kindsAt] = 1 << kv.ChangeDelete
	for _, c := range []struct {
		limits kv.Limits
		piece  []byte
		want   string
	}{
		{kv.Limits{BatchBytes: 3001, ValueBytes: 3000}, pieces[2], "<nil>"},
		{kv.Limits{BatchBytes: 3000}, pieces[0], "too large: 1 changes of 3001 bytes, at most 250000 of 3000 bytes can be made together"},
		{kv.Limits{ValueBytes: 2999}, pieces[2], "too large: key of 1 bytes (at most 4096), value of 3000 bytes (at most 2999)"},
		{kv.Limits{}, disguised, "invalid: a change of kind 1 in a piece that announces the kinds 0100"},
	} {
		if _, err := codec.CheckWrite(c.limits.WithDefaults(), c.piece); fmt.Sprint(err) != c.want {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
	for name, pieces := range map[string][][]byte{
		"a gap":            {pieces[0], pieces[2]},
		"no beginning":     pieces[1:],
		"no end":           pieces[:2],
		"another key":      {pieces[0], cut(1, set("x", 3000))[1], pieces[2]},
		"another change":   {pieces[0], cut(1, set("k", 3001))[1], pieces[2]},
		"two slots":        cut(1, set("a", 1), set("b", 1)),
		"too long a value": cut(kv.MaxCommandBytes, set("k", kv.MaxValueBytes+1)),
	} {
		if _, err := join(pieces...); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: got %v, want %v", name, err, codec.ErrMalformed)
		}
	}
}
