package kv_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

func TestOriginsAreChecked(t *testing.T) {
	const last = 1<<64 - 1
	for _, c := range []struct {
		name string
		o    kv.Origin
		want string // the expected error for a set; "" for none
	}{
		{"no session", kv.Origin{}, ""},
		{"no session, and numbers nobody looks at", kv.Origin{Seq: 1, Acked: 9, Entry: 7}, ""},
		{"the first call", kv.Origin{Client: 1, Seq: 1}, ""},
		{"an entry far on", kv.Origin{Client: last, Seq: last, Acked: last - 1, Entry: 1<<32 - 1}, ""},
		{"call 0", kv.Origin{Client: 1}, "invalid: call 0 of a session that has acknowledged 0, want 1 to 1024"},
		{"an acknowledged call", kv.Origin{Client: 1, Seq: 7, Acked: 7}, "invalid: call 7 of a session that has acknowledged 7, want 8 to 1031"},
		{"a call long acknowledged", kv.Origin{Client: 1, Seq: 1, Acked: 7}, "invalid: call 1 of a session that has acknowledged 7, want 8 to 1031"},
		{"most open calls", kv.Origin{Client: 1, Seq: 7 + kv.MaxOpenCalls, Acked: 7}, ""},
		{"one open call more", kv.Origin{Client: 1, Seq: 8 + kv.MaxOpenCalls, Acked: 7}, "invalid: call 1032 of a session that has acknowledged 7, want 8 to 1031"},
	} {
		for kind, command := range everyKind(c.o, bucket, kv.Pair{Key: "k", Value: []byte("v")}) {
			want := c.want
			if c.o.Client == 0 && (kind == kv.KindPiece || kind == kv.KindLast || kind == kv.KindLastFor) {
				want = "invalid: a piece of a value without a session"
			}
			_, err := kv.Limits{}.WithDefaults().CheckWrite(command)
			if (err == nil) != (want == "") || err != nil && (!errors.Is(err, kv.ErrInvalid) || err.Error() != want) {
				t.Errorf("%s, kind %d: %v, want %q", c.name, kind, err, want)
			}
		}
	}
}

// everyKind returns a client's command of each kind for a pair.
func everyKind(o kv.Origin, bucket uint64, p kv.Pair) map[kv.Kind][]byte {
	return map[kv.Kind][]byte{
		kv.KindSet:       kv.AppendSet(nil, o, bucket, []kv.Pair{p}),
		kv.KindDelete:    kv.AppendDelete(nil, o, bucket, []string{p.Key}),
		kv.KindIncrement: kv.AppendIncrement(nil, o, bucket, p.Key, 1),
		kv.KindSwap:      kv.AppendSwap(nil, o, bucket, 1, p),
		kv.KindPiece:     kv.AppendPiece(nil, o, bucket, 0, p),
		kv.KindLast:      kv.AppendLast(nil, o, bucket, 0, true, 1, p),
		kv.KindSetFor:    kv.AppendSetFor(nil, o, bucket, time.Second, []kv.Pair{p}),
		kv.KindChange:    kv.AppendChange(nil, o, bucket, []kv.Change{{Key: p.Key, Do: kv.ChangeSet, Value: p.Value}}),
		kv.KindLastFor:   kv.AppendLastFor(nil, o, bucket, 0, true, 1, time.Second, p),
		kv.KindCancel:    kv.AppendCancel(nil, o, bucket, []string{p.Key}),

		kv.KindIncrementFor:  kv.AppendIncrementFor(nil, o, bucket, kv.MaxTTL, p.Key, 1),
		kv.KindSwapMany:      kv.AppendSwapMany(nil, o, bucket, []kv.Change{{Key: p.Key, Check: true, Do: kv.ChangeSet, Value: p.Value}}, []int{0}),
		kv.KindIncrementMany: kv.AppendIncrementMany(nil, o, bucket, kv.MaxTTL, []string{p.Key}, []int64{1}, []int{0}),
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
		return kv.AppendSet(nil, origin, bucket, ps)
	}
	del := func(keys ...string) []byte { return kv.AppendDelete(nil, origin, bucket, keys) }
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
		{"longest key incremented", kv.AppendIncrement(nil, origin, bucket, text(4), 1), nil},
		{"key one too long incremented", kv.AppendIncrement(nil, origin, bucket, text(5), 1), kv.ErrTooLarge},
		{"key not UTF-8 incremented", kv.AppendIncrement(nil, origin, bucket, "\xff", 1), kv.ErrInvalid},
		{"largest pair swapped", kv.AppendSwap(nil, origin, bucket, 1, pair(4, 8)), nil},
		{"key one too long swapped", kv.AppendSwap(nil, origin, bucket, 1, pair(5, 8)), kv.ErrTooLarge},
		{"value one too large swapped", kv.AppendSwap(nil, origin, bucket, 1, pair(4, 9)), kv.ErrTooLarge},
		{"piece that ends at the largest value", kv.AppendPiece(nil, origin, bucket, 5, pair(4, 3)), nil},
		{"piece that ends one past it", kv.AppendPiece(nil, origin, bucket, 5, pair(4, 4)), kv.ErrTooLarge},
		{"piece that begins there", kv.AppendPiece(nil, origin, bucket, 8, pair(4, 0)), nil},
		{"piece that begins one past it", kv.AppendPiece(nil, origin, bucket, 9, pair(4, 0)), kv.ErrTooLarge},
		{"piece at the end of all numbers", kv.AppendPiece(nil, origin, bucket, 1<<64-1, pair(4, 1)), kv.ErrTooLarge},
		{"last piece that ends at the largest value", kv.AppendLast(nil, origin, bucket, 5, true, 1, pair(4, 3)), nil},
		{"last piece that ends one past it", kv.AppendLast(nil, origin, bucket, 5, true, 1, pair(4, 4)), kv.ErrTooLarge},
		{"key one too long of a piece", kv.AppendPiece(nil, origin, bucket, 0, pair(5, 1)), kv.ErrTooLarge},
		{"a leader's command", kv.AppendLead(nil, 0, 1), kv.ErrInvalid},
		{"the catalogue's drop", kv.AppendDrop(nil, 1), kv.ErrInvalid},
		{"another version", []byte{1, 1}, kv.ErrInvalid},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, err := limits.CheckWrite(c.command)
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
	bare := len(kv.AppendSet(nil, origin, bucket, []kv.Pair{{Value: half}, {Value: half[:len(half)/2+1]}}))
	rest := len(half)/2 + 1 + kv.MaxCommandBytes - bare // fills a command to its limit

	command := kv.AppendSet(nil, origin, bucket, []kv.Pair{{Value: half}, {Value: half[:rest]}})
	if _, err := limits.CheckWrite(command); err != nil || len(command) != kv.MaxCommandBytes {
		t.Errorf("a command of %d bytes: %v, want %d bytes to be allowed", len(command), err, kv.MaxCommandBytes)
	}
	command = kv.AppendSet(nil, origin, bucket, []kv.Pair{{Value: half}, {Value: half[:rest+1]}})
	if _, err := limits.CheckWrite(command); !errors.Is(err, kv.ErrTooLarge) {
		t.Errorf("a command of %d bytes: %v, want %v", len(command), err, kv.ErrTooLarge)
	}
}
