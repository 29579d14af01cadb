package codec_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestOriginsAreChecked(t *testing.T) {
	const last = 1<<64 - 1
	for _, c := range []struct {
		name string
		o    codec.Origin
		want string // the expected error for a set; "" for none
	}{
		{"no session", codec.Origin{}, ""},
		{"no session, and numbers nobody looks at", codec.Origin{Seq: 1, Acked: 9, Entry: 7}, ""},
		{"the first call", codec.Origin{Client: 1, Seq: 1}, ""},
		{"an entry far on", codec.Origin{Client: last, Seq: last, Acked: last - 1, Entry: 1<<32 - 1}, ""},
		{"call 0", codec.Origin{Client: 1}, "invalid: call 0 of a session that has acknowledged 0, want 1 to 1024"},
		{"an acknowledged call", codec.Origin{Client: 1, Seq: 7, Acked: 7}, "invalid: call 7 of a session that has acknowledged 7, want 8 to 1031"},
		{"a call long acknowledged", codec.Origin{Client: 1, Seq: 1, Acked: 7}, "invalid: call 1 of a session that has acknowledged 7, want 8 to 1031"},
		{"most open calls", codec.Origin{Client: 1, Seq: 7 + codec.MaxOpenCalls, Acked: 7}, ""},
		{"one open call more", codec.Origin{Client: 1, Seq: 8 + codec.MaxOpenCalls, Acked: 7}, "invalid: call 1032 of a session that has acknowledged 7, want 8 to 1031"},
	} {
		for kind, command := range everyKind(c.o, bucket, kv.Pair{Key: "k", Value: []byte("v")}) {
			want := c.want
			if c.o.Client == 0 && (kind == codec.KindPiece || kind == codec.KindLast || kind == codec.KindLastFor) {
				want = "invalid: a piece of a value without a session"
			}
			if c.o.Client == 0 && (kind == codec.KindChangePiece || kind == codec.KindChangeEnd) {
				want = "invalid: a piece of a change without a session"
			}
			_, err := codec.CheckWrite(kv.Limits{}.WithDefaults(), command)
			if (err == nil) != (want == "") || err != nil && (!errors.Is(err, kv.ErrInvalid) || err.Error() != want) {
				t.Errorf("%s, kind %d: %v, want %q", c.name, kind, err, want)
			}
		}
	}
}

// everyKind returns a client's command of each kind for a pair.
func everyKind(o codec.Origin, bucket uint64, p kv.Pair) map[codec.Kind][]byte {
	pieces := codec.CutChange(o, bucket, []kv.Change{{Key: p.Key, Do: kv.ChangeSet, Value: make([]byte, 2*kv.MinPieceBytes)}}, 1, sharding.HashString)
	return map[codec.Kind][]byte{
		codec.KindChangePiece: pieces[0],
		codec.KindChangeEnd:   pieces[1],

		codec.KindSet:       codec.AppendSet(nil, o, bucket, []kv.Pair{p}),
		codec.KindDelete:    codec.AppendDelete(nil, o, bucket, []string{p.Key}),
		codec.KindIncrement: codec.AppendIncrement(nil, o, bucket, p.Key, 1),
		codec.KindSwap:      codec.AppendSwap(nil, o, bucket, 1, p),
		codec.KindPiece:     codec.AppendPiece(nil, o, bucket, 0, p),
		codec.KindLast:      codec.AppendLast(nil, o, bucket, 0, true, 1, p),
		codec.KindSetFor:    codec.AppendSetFor(nil, o, bucket, time.Second, []kv.Pair{p}),
		codec.KindChange:    codec.AppendChange(nil, o, bucket, []kv.Change{{Key: p.Key, Do: kv.ChangeSet, Value: p.Value}}),
		codec.KindLastFor:   codec.AppendLastFor(nil, o, bucket, 0, true, 1, time.Second, p),
		codec.KindCancel:    codec.AppendCancel(nil, o, bucket, []string{p.Key}),

		codec.KindIncrementFor:  codec.AppendIncrementFor(nil, o, bucket, kv.MaxTTL, p.Key, 1),
		codec.KindSwapMany:      codec.AppendSwapMany(nil, o, bucket, []kv.Change{{Key: p.Key, Check: true, Do: kv.ChangeSet, Value: p.Value}}, []int{0}),
		codec.KindIncrementMany: codec.AppendIncrementMany(nil, o, bucket, kv.MaxTTL, []string{p.Key}, []int64{1}, []int{0}),
	}
}

func TestCheckWriteHoldsEveryLimit(t *testing.T) {
	limits := kv.Limits{KeyBytes: 4, ValueBytes: 8, BatchKeys: 3, BatchBytes: 20}.WithDefaults()
	text := func(n int) string { return strings.Repeat("x", n) }
	set := func(pairs ...string) []byte {
		var ps []kv.Pair
		for _, p := range pairs {
			key, value, _ := strings.Cut(p, "=")
			ps = append(ps, kv.Pair{Key: key, Value: []byte(value)})
		}
		return codec.AppendSet(nil, origin, bucket, ps)
	}
	del := func(keys ...string) []byte { return codec.AppendDelete(nil, origin, bucket, keys) }
	pair := func(keyBytes, valueBytes int) kv.Pair {
		return kv.Pair{Key: text(keyBytes), Value: []byte(text(valueBytes))}
	}
	for _, c := range []struct {
		name    string
		command []byte
		want    error
	}{
		{"longest key", set(text(4) + "=v"), nil},
		{"longest key deleted", del(text(4)), nil},
		{"key one too long", set(text(5) + "=v"), kv.ErrTooLarge},
		{"key one too long deleted", del("a", text(5)), kv.ErrTooLarge},
		{"largest value", set("k=" + text(8)), nil},
		{"value one too large", set("k=" + text(9)), kv.ErrTooLarge},
		{"most keys", set("a=1", "b=2", "c=3"), nil},
		{"most keys deleted", del("a", "b", "c"), nil},
		{"one key too many", set("a=1", "b=2", "c=3", "d=4"), kv.ErrTooLarge},
		{"one key too many deleted", del("a", "b", "c", "d"), kv.ErrTooLarge},
		{"most bytes", set("a="+text(8), "b="+text(8), "cc="), nil},
		{"one byte too many", set("a="+text(8), "b="+text(8), "ccc="), kv.ErrTooLarge},
		{"empty key", set("=v"), nil},
		{"no keys", del(), nil},
		{"key not UTF-8", set("a\xff=v"), kv.ErrInvalid},
		{"key not UTF-8 deleted", del("\xc3"), kv.ErrInvalid},
		{"value of any bytes", set("k=\xff\x00"), nil},
		{"longest key incremented", codec.AppendIncrement(nil, origin, bucket, text(4), 1), nil},
		{"key one too long incremented", codec.AppendIncrement(nil, origin, bucket, text(5), 1), kv.ErrTooLarge},
		{"key not UTF-8 incremented", codec.AppendIncrement(nil, origin, bucket, "\xff", 1), kv.ErrInvalid},
		{"largest pair swapped", codec.AppendSwap(nil, origin, bucket, 1, pair(4, 8)), nil},
		{"key one too long swapped", codec.AppendSwap(nil, origin, bucket, 1, pair(5, 8)), kv.ErrTooLarge},
		{"value one too large swapped", codec.AppendSwap(nil, origin, bucket, 1, pair(4, 9)), kv.ErrTooLarge},
		{"piece that ends at the largest value", codec.AppendPiece(nil, origin, bucket, 5, pair(4, 3)), nil},
		{"piece that ends one past it", codec.AppendPiece(nil, origin, bucket, 5, pair(4, 4)), kv.ErrTooLarge},
		{"piece that begins there", codec.AppendPiece(nil, origin, bucket, 8, pair(4, 0)), nil},
		{"piece that begins one past it", codec.AppendPiece(nil, origin, bucket, 9, pair(4, 0)), kv.ErrTooLarge},
		{"piece at the end of all numbers", codec.AppendPiece(nil, origin, bucket, 1<<64-1, pair(4, 1)), kv.ErrTooLarge},
		{"last piece that ends at the largest value", codec.AppendLast(nil, origin, bucket, 5, true, 1, pair(4, 3)), nil},
		{"last piece that ends one past it", codec.AppendLast(nil, origin, bucket, 5, true, 1, pair(4, 4)), kv.ErrTooLarge},
		{"key one too long of a piece", codec.AppendPiece(nil, origin, bucket, 0, pair(5, 1)), kv.ErrTooLarge},
		{"a leader's command", codec.AppendLead(nil, 0, 1), kv.ErrInvalid},
		{"the catalogue's drop", codec.AppendDrop(nil, 1), kv.ErrInvalid},
		{"another version", []byte{1, 1}, kv.ErrInvalid},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, err := codec.CheckWrite(limits, c.command)
			if !errors.Is(err, c.want) {
				t.Fatalf("got error %v, want %v", err, c.want)
			}
			if err != nil {
				return
			}
			n := 0 // the checked write is handed out unread
			for _, _, ok := w.Next(); ok; _, _, ok = w.Next() {
				n++
			}
			if n != w.Count || w.Err() != nil {
				t.Errorf("read %d of %d keys of a checked write: %v", n, w.Count, w.Err())
			}
		})
	}
}

func TestCheckWriteHoldsTheCommandsOwnLimit(t *testing.T) {
	limits := kv.Limits{}.WithDefaults()
	half := make([]byte, kv.MaxCommandBytes/2)
	bare := len(codec.AppendSet(nil, origin, bucket, []kv.Pair{{Value: half}, {Value: half[:len(half)/2+1]}}))
	rest := len(half)/2 + 1 + kv.MaxCommandBytes - bare // fills a command to its limit

	command := codec.AppendSet(nil, origin, bucket, []kv.Pair{{Value: half}, {Value: half[:rest]}})
	if _, err := codec.CheckWrite(limits, command); err != nil || len(command) != kv.MaxCommandBytes {
		t.Errorf("a command of %d bytes: %v, want %d bytes to be allowed", len(command), err, kv.MaxCommandBytes)
	}
	command = codec.AppendSet(nil, origin, bucket, []kv.Pair{{Value: half}, {Value: half[:rest+1]}})
	if _, err := codec.CheckWrite(limits, command); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("a command of %d bytes: %v, want %v", len(command), err, kv.ErrTooLarge)
	}
}

// For all valid limits: a pair that should fit one command does, in every kind of command, so does
// a piece of PieceBytes, and cutting a value into such pieces ends.
func TestWhatFitsOneCommandDoes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := kv.Limits{
			KeyBytes:   rapid.IntRange(1, 64<<10).Draw(t, "most key bytes"),
			EntryBytes: rapid.IntRange(1, kv.MaxCommandBytes).Draw(t, "entry bytes"),
		}.WithDefaults()
		if err := l.Validate(); err != nil {
			t.Fatal(err)
		}
		key := strings.Repeat("k", rapid.IntRange(0, l.KeyBytes).Draw(t, "key bytes"))
		piece := l.PieceBytes(key)
		if piece < 1<<10 {
			t.Fatalf("pieces of %d bytes, want at least 1 KiB", piece)
		}
		largest := 0 // the largest value that fits
		for step := kv.MaxCommandBytes; step > 0; step /= 2 {
			if l.PairFits(kv.Pair{Key: key, Value: make([]byte, largest+step)}) {
				largest += step
			}
		}
		if largest < min(piece, 1<<10) || largest > kv.MaxCommandBytes {
			t.Fatalf("a value of %d bytes fits one command beside a key of %d", largest, len(key))
		}
		o := codec.Origin{Client: 1<<64 - 1, Seq: 1<<64 - 1, Acked: 1<<64 - 2, Entry: 1<<32 - 1}
		for kind, command := range everyKind(o, 1<<64-1, kv.Pair{Key: key, Value: make([]byte, max(largest, piece))}) {
			if _, err := codec.CheckWrite(l, command); err != nil {
				t.Fatalf("a key of %d and a value of %d bytes, kind %d: %v", len(key), max(largest, piece), kind, err)
			}
			if maxBytes := max(l.EntryBytes, len(key)+1<<10+kv.CommandOverhead); len(command) > maxBytes {
				t.Fatalf("a command of %d bytes, kind %d, want at most %d", len(command), kind, maxBytes)
			}
		}
	})
}
