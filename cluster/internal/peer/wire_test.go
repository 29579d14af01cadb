package peer

import (
	"bytes"
	"encoding/hex"
	"maps"
	"testing"
)

// A round trip hides an error made on both sides; golden bytes do not.
func TestGoldenBytes(t *testing.T) {
	for _, c := range []struct {
		name string
		got  []byte
		want string
	}{
		{"reply", Reply{ReplyStep, "so"}.Append(nil), "01" + "01" + "02736f"},
		{"leader request", AppendLeaderRequest(nil, 3, 0x10203), "01" + "00000003" + "0000000000010203"},
		{"progress request", appendProgressRequest(nil, "n1@7", 3), "01" + "046e314037" + "00000003"},
		{"progress", Progress{Joining: true, Commit: 0x102}.Append(nil), "01" + "01" + "0000000000000102"},
		{"damaged", Progress{Commit: 1, Damaged: true}.Append(nil), "01" + "00" + "0000000000000001" + "01"},
		{"passive", Progress{Commit: 1, Passive: true}.Append(nil), "01" + "00" + "0000000000000001" + "00" + "01"},
	} {
		if got := hex.EncodeToString(c.got); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func FuzzWire(f *testing.F) {
	f.Add(Reply{ReplyWait, "why"}.Append(nil))
	f.Add(AppendLeaderRequest(nil, 1, 2))
	f.Add(appendProgressRequest(nil, "n1@0000000000000001", 1))
	f.Add(AppendDemand(nil, map[uint64]int64{1: 2}))
	f.Add(AppendWarm(nil, 1, 2))
	f.Add(Progress{Commit: 1}.Append(nil))
	f.Add(Progress{Passive: true}.Append(nil))
	f.Add(append(Progress{}.Append(nil), 0))
	f.Add([]byte{1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		if v, err := DecodeReply(b); err == nil {
			if again, err := DecodeReply(v.Append(nil)); err != nil || again != v {
				t.Errorf("reply %+v became %+v, %v", v, again, err)
			}
		}
		if s, number, err := DecodeLeaderRequest(b); err == nil && !bytes.Equal(AppendLeaderRequest(nil, s, number), b) {
			t.Errorf("leader request %x is shard %d, %d", b, s, number)
		}
		if keys, err := DecodeDemand(b); err == nil {
			if again, err := DecodeDemand(AppendDemand(nil, keys)); err != nil || !maps.Equal(again, keys) {
				t.Errorf("demand %v became %v, %v", keys, again, err)
			}
		}
		if bucket, replaced, err := DecodeWarm(b); err == nil && !bytes.Equal(AppendWarm(nil, bucket, replaced), b) {
			t.Errorf("%x asks to warm %d for %d", b, bucket, replaced)
		}
		if p, err := decodeProgress(b); err == nil && !bytes.Equal(p.Append(nil), b) {
			t.Errorf("progress %x is %+v", b, p)
		}
		if server, s, err := DecodeProgressRequest(b); err == nil && len(server) > len(b) {
			t.Errorf("%x asks %s for shard %d", b, server, s)
		}
	})
}
