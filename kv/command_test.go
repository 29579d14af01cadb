package kv_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

const bucket = 0x0102030405060708

// origin is that of the golden commands; originBytes encodes it and the bucket.
var origin = kv.Origin{Client: 0x11, Seq: 0x22, Acked: 0x21, Entry: 3}

const originBytes = "0000000000000011 0000000000000022 0000000000000021 00000003 0102030405060708 "

// large is the pair whose bytes are in piece and last commands.
var large = kv.Pair{Key: "é", Value: []byte{0, 0xff}}

// commands are the golden bytes of every kind: what is in the log must be read
// by all later versions.
var commands = []struct {
	name, bytes string
	made        []byte
	kind        kv.Kind
	read        string // what DecodeWrite and Next make of it; "" for one that no client sends
}{
	{
		"set two pairs", "02 01 " + originBytes + "02  0161 0131  02c3a9 03 00ff80",
		kv.AppendSet(nil, origin, bucket, []kv.Pair{{Key: "a", Value: []byte("1")}, {Key: "é", Value: []byte{0, 0xff, 0x80}}}),
		kv.KindSet, `2 of 0: "a"="1" "é"="\x00\xff\x80"`,
	},
	{
		"set the empty key to nothing", "02 01 " + originBytes + "01  00 00",
		kv.AppendSet(nil, origin, bucket, []kv.Pair{{}}),
		kv.KindSet, `1 of 0: ""=""`,
	},
	{
		"set no pairs", "02 01 " + originBytes + "00",
		kv.AppendSet(nil, origin, bucket, nil),
		kv.KindSet, `0 of 0:`,
	},
	{
		"delete two keys", "02 02 " + originBytes + "02  0161 00",
		kv.AppendDelete(nil, origin, bucket, []string{"a", ""}),
		kv.KindDelete, `2 of 0: "a" ""`,
	},
	{
		"delete no keys", "02 02 " + originBytes + "00",
		kv.AppendDelete(nil, origin, bucket, nil),
		kv.KindDelete, `0 of 0:`,
	},
	{
		"increment", "02 04 " + originBytes + "0000000000000102 02c3a9",
		kv.AppendIncrement(nil, origin, bucket, "é", 0x102),
		kv.KindIncrement, `1 of 0: delta 258 "é"`,
	},
	{
		"decrement the empty key", "02 04 " + originBytes + "fffffffffffffffe 00",
		kv.AppendIncrement(nil, origin, bucket, "", -2),
		kv.KindIncrement, `1 of 0: delta -2 ""`,
	},
	{
		"swap", "02 05 " + originBytes + "0000000000000304 02c3a9 02 00ff",
		kv.AppendSwap(nil, origin, bucket, 0x304, large),
		kv.KindSwap, `1 of 0: version 772 "é"="\x00\xff"`,
	},
	{
		"piece", "02 06 " + originBytes + "0000000000000506 02c3a9 02 00ff",
		kv.AppendPiece(nil, origin, bucket, 0x506, large),
		kv.KindPiece, `1 of 1286: "é"="\x00\xff"`,
	},
	{
		"last", "02 07 " + originBytes + "0000000000000506 00 0000000000000000 02c3a9 02 00ff",
		kv.AppendLast(nil, origin, bucket, 0x506, false, 0, large),
		kv.KindLast, `1 of 1286: "é"="\x00\xff"`,
	},
	{
		"last that swaps", "02 07 " + originBytes + "0000000000000506 01 0000000000000304 02c3a9 02 00ff",
		kv.AppendLast(nil, origin, bucket, 0x506, true, 0x304, large),
		kv.KindLast, `1 of 1286: version 772 swaps "é"="\x00\xff"`,
	},
	{
		"set for 1.5 s", "02 0a " + originBytes + "00000000000005dc 01  0161 0131",
		kv.AppendSetFor(nil, origin, bucket, 1500*time.Millisecond, []kv.Pair{{Key: "a", Value: []byte("1")}}),
		kv.KindSetFor, `1 of 0: ttl 1.5s "a"="1"`,
	},
	{
		"set for less than 1 ms", "02 0a " + originBytes + "0000000000000001 00",
		kv.AppendSetFor(nil, origin, bucket, 1, nil),
		kv.KindSetFor, `0 of 0: ttl 1ms`,
	},
	{
		"last for a time", "02 0c " + originBytes + "0000000000000506 01 0000000000000304 00000000000003e8 02c3a9 02 00ff",
		kv.AppendLastFor(nil, origin, bucket, 0x506, true, 0x304, time.Second, large),
		kv.KindLastFor, `1 of 1286: version 772 swaps ttl 1s "é"="\x00\xff"`,
	},
	{
		"change", "02 0b " + originBytes + "05  80 0000000000000304 0161  01 0000000000000000 0162 0131  81 0000000000000000 8000000000000000 0163 00" +
			"  02 0164  03 00000000000003e8 00",
		kv.AppendChange(nil, origin, bucket, []kv.Change{
			{Key: "a", Check: true, Version: 0x304},
			{Key: "b", Do: kv.ChangeSet, Value: []byte("1")},
			{Key: "c", Check: true, Do: kv.ChangeSet, TTL: kv.KeepTTL},
			{Key: "d", Do: kv.ChangeDelete},
			{Do: kv.ChangeTTL, TTL: time.Second},
		}),
		kv.KindChange, `5 of 0: check 772 "a" set "b"="1" check 0 set ttl -1ns "c"="" delete "d" expire ttl 1s ""`,
	},
	{"cancel", "02 2a " + originBytes + "02 0161 00", kv.AppendCancel(nil, origin, bucket, []string{"a", ""}), kv.KindCancel, `2 of 0: "a" ""`},
	{
		"swap many", "02 32 " + originBytes + "01 01 81 0000000000000304 00000000000003e8 0161 0131",
		kv.AppendSwapMany(nil, origin, bucket, []kv.Change{1: {Key: "a", Check: true, Version: 0x304, Do: kv.ChangeSet, Value: []byte("1"), TTL: time.Second}}, []int{1}),
		kv.KindSwapMany, `1 of 0: check 772 set ttl 1s "a"="1"`,
	},
	{
		"increment many", "02 33 " + originBytes + "00000000000003e8 02 00 05 0161 02 ffffffffffffffffff01 00",
		kv.AppendIncrementMany(nil, origin, bucket, time.Second, []string{"a", "b", ""}, []int64{5, 0, -1}, []int{0, 2}),
		kv.KindIncrementMany, `2 of 0: ttl 1s "a" ""`,
	},
	{"sweep", "02 0d 00000304", kv.AppendSweep(nil, 0x304), kv.KindSweep, ""},
	{"split", "02 0e 00000102 0aab 02 00ff", kv.AppendSplit(nil, 0x102, 0x0aab, []byte{0, 0xff}), kv.KindSplit, ""},
	{"lead", "02 03 0aab 1fff", kv.AppendLead(nil, 0x0aab, 0x1fff), kv.KindLead, ""},
	{"drop", "02 08 0102030405060708", kv.AppendDrop(nil, bucket), kv.KindDrop, ""},
	{
		"bundle of a set and a delete", "02 09 02  29 02 01 " + originBytes + "01 00 00" + "  28 02 02 " + originBytes + "01 00",
		kv.AppendBundle(nil, [][]byte{kv.AppendSet(nil, origin, bucket, []kv.Pair{{}}), kv.AppendDelete(nil, origin, bucket, []string{""})}),
		kv.KindBundle, "",
	},
	{"init", "02 10", kv.AppendHeader(nil, kv.KindInit), kv.KindInit, ""},
	{"create bucket", "02 11", kv.AppendHeader(nil, kv.KindCreateBucket), kv.KindCreateBucket, ""},
	{"node address", "02 12", kv.AppendHeader(nil, kv.KindNodeAddr), kv.KindNodeAddr, ""},
	{"add node", "02 13", kv.AppendHeader(nil, kv.KindAddNode), kv.KindAddNode, ""},
	{"remove node", "02 14", kv.AppendHeader(nil, kv.KindRemoveNode), kv.KindRemoveNode, ""},
	{"replace node", "02 15", kv.AppendHeader(nil, kv.KindReplaceNode), kv.KindReplaceNode, ""},
	{"move", "02 16", kv.AppendHeader(nil, kv.KindMove), kv.KindMove, ""},
	{"moved", "02 17", kv.AppendHeader(nil, kv.KindMoved), kv.KindMoved, ""},
	{"forget node", "02 18", kv.AppendHeader(nil, kv.KindForgetNode), kv.KindForgetNode, ""},
	{"delete bucket", "02 19", kv.AppendHeader(nil, kv.KindDeleteBucket), kv.KindDeleteBucket, ""},
	{"dropped", "02 1a", kv.AppendHeader(nil, kv.KindDropped), kv.KindDropped, ""},
	{"new client", "02 1b", kv.AppendHeader(nil, kv.KindNewClient), kv.KindNewClient, ""},
	{"abort", "02 1c", kv.AppendHeader(nil, kv.KindAbort), kv.KindAbort, ""},
	{"rise", "02 1d", kv.AppendHeader(nil, kv.KindRise), kv.KindRise, ""},
	{"node zone", "02 1e", kv.AppendHeader(nil, kv.KindNodeZone), kv.KindNodeZone, ""},
	{"make bucket", "02 1f", kv.AppendHeader(nil, kv.KindMakeBucket), kv.KindMakeBucket, ""},
	{"add user", "02 20", kv.AppendHeader(nil, kv.KindAddUser), kv.KindAddUser, ""},
	{"set user", "02 21", kv.AppendHeader(nil, kv.KindSetUser), kv.KindSetUser, ""},
	{"remove user", "02 22", kv.AppendHeader(nil, kv.KindRemoveUser), kv.KindRemoveUser, ""},
}

// readWrite prints a write: count and offset, numbers that are not 0, and its
// keys, with values if the kind has some.
func readWrite(w *kv.Write) (string, error) {
	items := []string{fmt.Sprintf("%d of %d:", w.Count, w.Offset)}
	if w.Delta != 0 {
		items = append(items, fmt.Sprintf("delta %d", w.Delta))
	}
	if w.Version != 0 {
		items = append(items, fmt.Sprintf("version %d", w.Version))
	}
	if w.Swaps {
		items = append(items, "swaps")
	}
	if w.TTL != 0 {
		items = append(items, fmt.Sprintf("ttl %v", w.TTL))
	}
	for {
		key, value, ok := w.Next()
		if !ok {
			return strings.Join(items, " "), w.Err()
		}
		item := fmt.Sprintf("%q", key)
		if w.Kind == kv.KindChange || w.Kind == kv.KindSwapMany {
			item = describeChange(w) + item
		}
		if w.Kind == kv.KindChange && w.Do != kv.ChangeSet {
			// no value follows
		} else if w.Kind != kv.KindDelete && !w.Kind.Increments() && w.Kind != kv.KindCancel {
			item += fmt.Sprintf("=%q", value)
		} else if value != nil {
			item += "=something"
		}
		items = append(items, item)
	}
}

// describeChange prints what a change does with the key that was read last.
func describeChange(w *kv.Write) (text string) {
	if w.Swaps {
		text = fmt.Sprintf("check %d ", w.Version)
	}
	text += []string{"", "set ", "delete ", "expire "}[w.Do]
	if w.TTL != 0 {
		text += fmt.Sprintf("ttl %v ", w.TTL)
	}
	return text
}

func TestCommandsHaveGoldenBytes(t *testing.T) {
	kinds := make(map[kv.Kind]bool)
	for _, c := range commands {
		kinds[c.kind] = true
		t.Run(c.name, func(t *testing.T) {
			want := golden(t, c.bytes)
			if !bytes.Equal(c.made, want) {
				t.Errorf("made %x, want %x", c.made, want)
			}
			kind, body, err := kv.Header(want)
			if err != nil || kind != c.kind || body.Left() != len(want)-2 {
				t.Fatalf("header: kind %d, %v, want kind %d and the body after it", kind, err, c.kind)
			}
			w, err := kv.DecodeWrite(want)
			if c.read == "" {
				wantText := fmt.Sprintf("malformed: command kind %d, want a client's write", c.kind)
				if !errors.Is(err, kv.ErrMalformed) || err.Error() != wantText {
					t.Fatalf("as a write: %v, want %q", err, wantText)
				}
				return
			}
			if err != nil || w.Kind != c.kind || w.Bucket != bucket || w.Origin != origin {
				t.Fatalf("as a write: kind %d of bucket %x from %+v, %v, want kind %d of bucket %x from %+v",
					w.Kind, w.Bucket, w.Origin, err, c.kind, bucket, origin)
			}
			if got, err := readWrite(&w); err != nil || got != c.read {
				t.Errorf("read %s, %v, want %s", got, err, c.read)
			}
			if _, err := (kv.Limits{}).WithDefaults().CheckWrite(want); err != nil {
				t.Errorf("checked: %v", err)
			}
		})
	}
	if len(kinds) != 17+19 {
		t.Errorf("%d kinds have golden bytes, want all of 17 and 19", len(kinds))
	}
}

func TestLeadNamesItsSlots(t *testing.T) {
	_, body, err := kv.Header(kv.AppendLead(nil, 0x0aab, 0x1fff))
	if err != nil {
		t.Fatal(err)
	}
	first, last := body.U16(), body.U16()
	if err := body.Finish(); err != nil || first != 0x0aab || last != 0x1fff {
		t.Errorf("slots %#x to %#x, %v, want 0xaab to 0x1fff", first, last, err)
	}
}

func TestCommandsAreRefused(t *testing.T) {
	for _, c := range []struct{ name, bytes, want string }{
		{"nothing", "", "malformed at byte 0 of 0: u8 needs 1 bytes, 0 are left"},
		{"no kind", "02", "malformed at byte 1 of 1: u8 needs 1 bytes, 0 are left"},
		{"version 0", "00 01", "malformed: command version 0, want 2"},
		{"an earlier version", "01 01 00", "malformed: command version 1, want 2"},
		{"a later version", "03 01 00", "malformed: command version 3, want 2"},
		{"kind 0", "02 00", "malformed: command kind 0, want a client's write"},
		{"a bundle", "02 09 00", "malformed: command kind 9, want a client's write"},
		{"an unknown kind", "02 ff", "malformed: command kind 255, want a client's write"},
		{"no origin", "02 04", "malformed at byte 2 of 2: u64 needs 8 bytes, 0 are left"},
		{"an origin cut short", "02 01 0000000000000011 0000000000000022 0000000000000021 0000", "malformed at byte 26 of 28: u32 needs 4 bytes, 2 are left"},
		{"a bucket cut short", "02 01 0000000000000011 0000000000000022 0000000000000021 00000003 01020304", "malformed at byte 30 of 34: u64 needs 8 bytes, 4 are left"},
		{"no count", "02 02 " + originBytes, "malformed at byte 38 of 38: a varint is cut short or overflows"},
		{"more pairs than fit", "02 01 " + originBytes + "02 000000", "malformed at byte 39 of 42: 2 items of at least 2 bytes, 3 bytes are left"},
		{"more keys than fit", "02 02 " + originBytes + "03 0000", "malformed at byte 39 of 41: 3 items of at least 1 bytes, 2 bytes are left"},
		{"a delta cut short", "02 04 " + originBytes + "00000000000000", "malformed at byte 38 of 45: u64 needs 8 bytes, 7 are left"},
		{"a version cut short", "02 05 " + originBytes + "00000000000000", "malformed at byte 38 of 45: u64 needs 8 bytes, 7 are left"},
		{"an offset cut short", "02 06 " + originBytes + "00000000000000", "malformed at byte 38 of 45: u64 needs 8 bytes, 7 are left"},
		{"a flag of 2", "02 07 " + originBytes + "0000000000000506 02 0000000000000000 00 00", "malformed at byte 47 of 57: a flag is 2, want 0 or 1"},
		{"a set that keeps ends", "02 0a " + originBytes + "8000000000000000 00", "malformed at byte 46 of 47: a set that keeps the expiry of pairs, want a change"},
		{"a set for 101 years", "02 0a " + originBytes + "000002e5f1a5a401 00", "malformed at byte 46 of 47: a TTL of 3186624930817 ms, at most 3153600000000 are allowed"},
		{"a last one's version cut short", "02 07 " + originBytes + "0000000000000506 01 00000000000000", "malformed at byte 47 of 54: u64 needs 8 bytes, 7 are left"},
	} {
		t.Run(c.name, func(t *testing.T) {
			command := golden(t, c.bytes)
			_, err := kv.DecodeWrite(command)
			if !errors.Is(err, kv.ErrMalformed) || err.Error() != c.want {
				t.Errorf("got error %v, want %q", err, c.want)
			}
			if _, err := (kv.Limits{}).WithDefaults().CheckWrite(command); !errors.Is(err, kv.ErrInvalid) || err.Error() != "invalid: "+c.want {
				t.Errorf("checked: %v, want invalid: %s", err, c.want)
			}
		})
	}
}

// Errors after the start of a write are returned by Err after Next.
func TestWritesThatEndBadly(t *testing.T) {
	for _, c := range []struct{ name, bytes, read, want string }{
		{"a pair without value", "02 01 " + originBytes + "02  00 00  03 616263", `2 of 0: ""=""`, "malformed at byte 45 of 45: a varint is cut short or overflows"},
		{"a value cut short", "02 01 " + originBytes + "01  0161 02 31", `1 of 0:`, "malformed at byte 42 of 43: a string of 2 bytes, 1 are left"},
		{"a key cut short", "02 02 " + originBytes + "01  02 61", `1 of 0:`, "malformed at byte 40 of 41: a string of 2 bytes, 1 are left"},
		{"bytes left over", "02 02 " + originBytes + "01  0161 00", `1 of 0: "a"`, "malformed at byte 41 of 42: 1 bytes are left over"},
		{"an increment with a value", "02 04 " + originBytes + "0000000000000001 0161 0131", `1 of 0: delta 1 "a"`, "malformed at byte 48 of 50: 2 bytes are left over"},
		{"an increment without a key", "02 04 " + originBytes + "0000000000000001", `1 of 0: delta 1`, "malformed at byte 46 of 46: a varint is cut short or overflows"},
		{"a swap without a value", "02 05 " + originBytes + "0000000000000001 0161", `1 of 0: version 1`, "malformed at byte 48 of 48: a varint is cut short or overflows"},
		{"a change of kind 4", "02 0b " + originBytes + "01  04 00", `1 of 0:`, "malformed at byte 40 of 41: a change of kind 4, want 0 to 3"},
		{"a change without its version", "02 0b " + originBytes + "01  80 00000000000003", `1 of 0:`, "malformed at byte 40 of 47: u64 needs 8 bytes, 7 are left"},
		{"a piece and bytes left over", "02 06 " + originBytes + "0000000000000001 0161 0131 00", `1 of 1: "a"="1"`, "malformed at byte 50 of 51: 1 bytes are left over"},
		{"a last piece cut short", "02 07 " + originBytes + "0000000000000001 00 0000000000000000 0161 0231", `1 of 1:`, "malformed at byte 58 of 59: a string of 2 bytes, 1 are left"},
	} {
		t.Run(c.name, func(t *testing.T) {
			command := golden(t, c.bytes)
			w, err := kv.DecodeWrite(command)
			if err != nil {
				t.Fatal(err)
			}
			got, err := readWrite(&w)
			if got != c.read || !errors.Is(err, kv.ErrMalformed) || err.Error() != c.want {
				t.Errorf("read %s with error %v, want %s and %q", got, err, c.read, c.want)
			}
			if _, _, ok := w.Next(); ok {
				t.Error("a write that ended goes on")
			}
			_, err = kv.Limits{}.WithDefaults().CheckWrite(command)
			if !errors.Is(err, kv.ErrInvalid) || err.Error() != "invalid: "+c.want {
				t.Errorf("checked: %v, want invalid: %s", err, c.want)
			}
		})
	}
}
