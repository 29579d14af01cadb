package codec_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

func TestBundlesAreReadBack(t *testing.T) {
	for n := range 4 {
		commands := [][]byte{codec.AppendDelete(nil, origin, bucket, nil)}
		size := len(commands[0])
		for i := range n {
			commands = append(commands, codec.AppendSet(nil, origin, bucket, []kv.Pair{{Key: fmt.Sprint(i)}}))
			size += len(commands[i])
		}
		made := codec.AppendBundle(nil, commands)
		got, err := codec.DecodeBundle(made)
		if err != nil || !slices.EqualFunc(got, commands, bytes.Equal) || len(made) > codec.BundleBytes(len(commands), size) {
			t.Errorf("a bundle of %d commands: %x, %v, in %d bytes, want %x in at most %d", len(commands), got, err, len(made), commands, codec.BundleBytes(len(commands), size))
		}
	}
}

func TestWhatBundles(t *testing.T) {
	one := everyKind(origin, bucket, kv.Pair{Key: "k"})
	for a := range one {
		for b := range one {
			share := []codec.Kind{codec.KindSet, codec.KindDelete, codec.KindSetFor, codec.KindIncrement, codec.KindSwapMany, codec.KindIncrementMany}
			want := slices.Contains(share, a) && slices.Contains(share, b)
			if got := codec.BundlesWith(one[a], one[b]); got != want {
				t.Errorf("kinds %d and %d: %v, want %v", a, b, got, want)
			}
		}
	}
	other := codec.AppendSet(nil, codec.Origin{Client: origin.Client + 1}, bucket, nil)
	if codec.BundlesWith(one[codec.KindSet], other) || !codec.BundlesWith(other, other) {
		t.Error("want commands of one client to stand in a bundle, not of two")
	}
	if short := other[:9]; codec.BundlesWith(short, short) {
		t.Errorf("%x stands in a bundle", short)
	}
}

func TestBundlesAreRefused(t *testing.T) {
	const (
		del     = "27 02 02 " + originBytes + "00 "
		another = "27 02 02 0000000000000012 0000000000000022 0000000000000021 00000003 0102030405060708 00"
		want    = " in a bundle has kind %d, want only sets, deletes and increments"
	)
	for _, c := range []struct{ name, bytes, want string }{
		{"nothing", "", "malformed at byte 0 of 0: u8 needs 1 bytes, 0 are left"},
		{"another kind", "02 01", "malformed: command kind 1, want a bundle"},
		{"no count", "02 09", "malformed at byte 2 of 2: a varint is cut short or overflows"},
		{"more commands than fit", "02 09 ffffffffffffffffff01 02 02 01", "malformed at byte 12 of 15: 18446744073709551615 items of at least 11 bytes, 3 bytes are left"},
		{"no commands", "02 09 00", "malformed at byte 3 of 3: an empty bundle"},
		{"one command too few", "02 09 02 " + del, "malformed at byte 43 of 43: a varint is cut short or overflows"},
		{"bytes left over", "02 09 01 " + del + "00", "malformed at byte 43 of 44: 1 bytes are left over"},
		{"a bundle", "02 09 01 0a 02 09 0000000000000000", "malformed at byte 14 of 14: command 1 of 1" + fmt.Sprintf(want, 9)},
		{"a swap", "02 09 02 " + del + "0a 02 05 0000000000000011", "malformed at byte 54 of 54: command 2 of 2" + fmt.Sprintf(want, 5)},
		{"a command of another version", "02 09 01 0a 01 01 0000000000000000", "malformed at byte 14 of 14: command 1 of 1" + fmt.Sprintf(want, 0)},
		{"a command cut short", "02 09 02 " + del + "09 02 02 00000000000000 00", "malformed at byte 53 of 54: command 2 of 2" + fmt.Sprintf(want, 2)},
		{"an empty command", "02 09 01 00 00000000000000000000", "malformed at byte 4 of 14: command 1 of 1" + fmt.Sprintf(want, 0)},
	} {
		if got, err := codec.DecodeBundle(golden(t, c.bytes)); !errors.Is(err, codec.ErrMalformed) || err.Error() != c.want {
			t.Errorf("%s: got %x, %v, want %q", c.name, got, err, c.want)
		}
	}
	if got, err := codec.DecodeBundle(golden(t, "02 09 02 "+del+another)); err != nil || len(got) != 2 {
		t.Errorf("two clients: got %x, %v, want both commands", got, err)
	}
	if got, err := codec.DecodeBundle(golden(t, "02 09 01 0a 02 01 0000000000000011")); err != nil || len(got) != 1 {
		t.Errorf("a set that ends badly: got %x, %v, want it unread", got, err)
	}
}

// FuzzBundle: a decoded bundle, encoded again, is no longer than before and decodes to the same.
func FuzzBundle(f *testing.F) {
	for _, c := range commands {
		f.Add(golden(f, c.bytes))
		f.Add(codec.AppendBundle(nil, [][]byte{golden(f, c.bytes), golden(f, c.bytes)}))
	}
	f.Fuzz(func(t *testing.T, bundle []byte) {
		commands, err := codec.DecodeBundle(bundle)
		if err != nil {
			return
		}
		again := codec.AppendBundle(nil, commands)
		twice, err := codec.DecodeBundle(again)
		if err != nil || len(again) > len(bundle) || !slices.EqualFunc(twice, commands, bytes.Equal) {
			t.Fatalf("%x, appended again %x, reads as %x, %v, want %x", bundle, again, twice, err, commands)
		}
		for _, c := range commands {
			if !codec.BundlesAcrossClients(commands[0], c) {
				t.Fatalf("%x is in a bundle with %x", c, commands[0])
			}
		}
	})
}
