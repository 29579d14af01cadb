package layout

import (
	"encoding/hex"
	"errors"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

var goldenRecord = Record{
	Index: 0x0102, Term: 3, LeadTerm: 2,
	Time:       0x5005,
	Owns:       true,
	Owned:      sharding.Range{First: 0x10, Last: 0x2000},
	LastBucket: 7,
	LastClient: 0x0809,
}

const goldenRecordBytes = "01" + "0000000000000102" + "0000000000000003" + "0000000000000002" + "0000000000005005" + "01" + "0010" + "2000" + "0000000000000007" + "0000000000000809"

func TestGoldenRecord(t *testing.T) {
	if got := hex.EncodeToString(goldenRecord.Append(nil)); got != goldenRecordBytes {
		t.Errorf("the record is %s, want %s", got, goldenRecordBytes)
	}
	b, err := hex.DecodeString(goldenRecordBytes)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeRecord(b); err != nil || got != goldenRecord {
		t.Errorf("decoded %+v (%v), want %+v", got, err, goldenRecord)
	}
}

func TestGoldenRecordWithGaps(t *testing.T) {
	r := goldenRecord
	r.Gaps = 0x1001
	want := "03" + goldenRecordBytes[2:] + "0000000000001001"
	if got := r.Append(nil); hex.EncodeToString(got) != want || IsUnfinished(got) {
		t.Errorf("the record is %x, want %s", got, want)
	}

	head := make([]byte, VersionBytes)
	PutHead(head, 1, 0)
	r.Unfinished = EncodeHeads(map[string][]byte{string(PairKey(1, 2, []byte("k"))): head})
	encoded := r.Append(nil)
	if got, err := DecodeRecord(encoded); err != nil || got != r || encoded[0] != 4 || !IsUnfinished(encoded) {
		t.Errorf("%x is decoded as %+v (%v), want format 4 and %+v", encoded, got, err, r)
	}
}

func FuzzDecodeRecord(f *testing.F) {
	good := goldenRecord.Append(nil)
	f.Add(good)
	f.Add(good[:len(good)-1])
	f.Add(append([]byte{RecordFormat + 1}, good[1:]...))
	f.Add((&Record{Time: 2, Gaps: 1}).Append(nil))
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRecord(b)
		if err != nil {
			if !errors.Is(err, codec.ErrMalformed) {
				t.Errorf("got %v, want %v", err, codec.ErrMalformed)
			}
			return
		}
		if again := r.Append(nil); !slices.Equal(again, b) {
			t.Errorf("%x decodes to what encodes as %x", b, again)
		}
	})
}
