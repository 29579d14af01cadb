package codec

import (
	"bytes"
	"encoding/hex"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/kv"
)

var someReceipt = Receipt{Name: [16]byte{0: 0xaa}, Request: [16]byte{15: 0xbb}}

func TestTheBytesOfAReceipt(t *testing.T) {
	command := WithReceipt(AppendIncrement(nil, Origin{Client: 1, Seq: 2}, 3, "k", 4), &someReceipt)
	want := "0284" + "0000000000000001" + "0000000000000002" + strings.Repeat("00", 12) + "0000000000000003" +
		"aa" + strings.Repeat("00", 30) + "bb" + "0000000000000004" + "016b"
	if got := hex.EncodeToString(command); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	w, err := CheckWrite(kv.Limits{}.WithDefaults(), command)
	if err != nil || w.Kind != KindIncrement || w.Delta != 4 || ReceiptOf(command) != someReceipt || CheckKnown(command) != nil {
		t.Errorf("got %+v, %v and %x, want the increment and its receipt", w, err, ReceiptOf(command))
	}
	if !BundlesAcrossClients(command, command) {
		t.Error("increments with receipts cannot share an entry")
	}
}

func TestWhatCannotHaveAReceipt(t *testing.T) {
	piece := WithReceipt(AppendPiece(nil, Origin{Client: 1, Seq: 1}, 1, 0, kv.Pair{}), &someReceipt)
	if err := CheckKnown(piece); !errors.Is(err, ErrNewer) {
		t.Errorf("a piece: %v, want an unknown kind", err)
	}
	if _, err := DecodeWrite(WithReceipt(AppendIncrement(nil, Origin{}, 1, "k", 1), &someReceipt)); !errors.Is(err, ErrMalformed) {
		t.Errorf("a command without a session: %v, want a malformed one", err)
	}
	set := WithReceipt(AppendSet(nil, Origin{Client: 1, Seq: 1}, 1, []kv.Pair{{Key: "0"}, {Key: "1"}}), &someReceipt)
	if _, err := Divide(set, 2, func(_ uint64, key []byte) int { return int(key[0] - '0') }); !errors.Is(err, ErrMalformed) {
		t.Errorf("keys of two shards: %v, want a malformed command", err)
	}
}

// FuzzReceipt checks that a command which is accepted with a receipt is the same one without it.
func FuzzReceipt(f *testing.F) {
	o := Origin{Client: 1, Seq: 1}
	f.Add(WithReceipt(AppendIncrement(nil, o, 1, "k", 1), &someReceipt))
	f.Add(WithReceipt(AppendChange(nil, o, 1, []kv.Change{{Key: "k", Do: kv.ChangeDelete}}), &someReceipt))
	f.Add(WithReceipt(AppendSet(nil, o, 1, nil), &someReceipt)[:50])
	limits := kv.Limits{}.WithDefaults()
	f.Fuzz(func(t *testing.T, command []byte) {
		w, err := CheckWrite(limits, command)
		if err != nil || !HasReceipt(command) {
			return
		}
		const at = headerBytes + originBytes
		plain := slices.Concat(AppendHeader(nil, w.Kind), command[headerBytes:at], command[at+ReceiptBytes:])
		if _, err := CheckWrite(limits, plain); err != nil || !bytes.Equal(WithReceipt(plain, new(ReceiptOf(command))), command) {
			t.Errorf("%x without its receipt is %x: %v", command, plain, err)
		}
	})
}
