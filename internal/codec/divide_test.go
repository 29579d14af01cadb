package codec_test

import (
	"bytes"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// Each share is what would have been encoded for its keys, whatever the kind.
func TestDivide(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		o := codec.Origin{Client: rapid.Uint64Min(1).Draw(t, "client"), Seq: 7, Acked: 3, Entry: rapid.Uint32().Draw(t, "entry")}
		kinds := []struct {
			name    string
			maxKeys int
			make    func(keys []string) []byte
		}{
			{"set", 9, func(keys []string) []byte { return codec.AppendSet(nil, o, 5, pairsOf(keys)) }},
			{"set-for", 9, func(keys []string) []byte { return codec.AppendSetFor(nil, o, 5, time.Second, pairsOf(keys)) }},
			{"delete", 9, func(keys []string) []byte { return codec.AppendDelete(nil, o, 5, keys) }},
			{"change", 9, func(keys []string) []byte { return codec.AppendChange(nil, o, 5, changesOf(keys)) }},
			{"increment", 1, func(keys []string) []byte { return codec.AppendIncrement(nil, o, 5, keys[0], -3) }},
			{"swap", 1, func(keys []string) []byte { return codec.AppendSwap(nil, o, 5, 8, pairsOf(keys)[0]) }},
			{"piece", 1, func(keys []string) []byte { return codec.AppendPiece(nil, o, 5, 100, pairsOf(keys)[0]) }},
			{"last", 1, func(keys []string) []byte { return codec.AppendLast(nil, o, 5, 100, true, 8, pairsOf(keys)[0]) }},
			{"last-for", 1, func(keys []string) []byte {
				return codec.AppendLastFor(nil, o, 5, 100, true, 8, kv.KeepTTL, pairsOf(keys)[0])
			}},
		}
		kind := kinds[rapid.IntRange(0, len(kinds)-1).Draw(t, "kind")]
		keys := rapid.SliceOfN(rapid.StringN(0, 5, -1), 1, kind.maxKeys).Draw(t, "keys")
		owners := make([]int, len(keys))
		left := make([][]string, 3)
		for i, key := range keys {
			owners[i] = rapid.IntRange(0, 2).Draw(t, "owner")
			left[owners[i]] = append(left[owners[i]], key)
		}
		asked := 0
		got, err := codec.Divide(kind.make(keys), len(left), func(bucket uint64, key []byte) int {
			asked++
			if bucket != 5 || string(key) != keys[asked-1] {
				t.Fatalf("%s: asked for %q in place %d, want %q", kind.name, key, asked-1, keys[asked-1])
			}
			return owners[asked-1]
		})
		if err != nil || asked != len(keys) {
			t.Fatalf("%s of %q: asked for %d keys, %v", kind.name, keys, asked, err)
		}
		for i := range left {
			var want []byte
			if len(left[i]) > 0 {
				want = kind.make(left[i])
			}
			if !bytes.Equal(got[i], want) {
				t.Fatalf("%s of %q for the owner of %q: %x, want %x", kind.name, keys, left[i], got[i], want)
			}
		}
		empty, err := codec.Placeholder(kind.make(keys))
		if err != nil {
			t.Fatal(err)
		}
		w, err := codec.CheckWrite(kv.Limits{}.WithDefaults(), empty)
		if err != nil || w.Origin != o || w.Bucket != 5 || w.Count != 0 {
			t.Fatalf("the placeholder is %+v, %v", w, err)
		}
	})
}

func pairsOf(keys []string) (pairs []kv.Pair) {
	for _, key := range keys {
		pairs = append(pairs, kv.Pair{Key: key, Value: []byte("value of " + key)})
	}
	return pairs
}

func changesOf(keys []string) (changes []kv.Change) {
	for _, key := range keys {
		changes = append(changes, kv.Change{Key: key, Do: kv.ChangeKind(len(key) % 4), Value: []byte(key), TTL: time.Minute})
	}
	return changes
}

func TestDivideRefusesOtherCommands(t *testing.T) {
	all := func(uint64, []byte) int { return 0 }
	set := codec.AppendSet(nil, codec.Origin{Client: 1, Seq: 1}, 5, pairsOf([]string{"a", "b"}))
	for name, command := range map[string][]byte{"lead": codec.AppendLead(nil, 0, 1), "nothing": nil, "half": set[:len(set)-1], "more": append(set, 0)} {
		if got, err := codec.Divide(command, 1, all); err == nil {
			t.Errorf("%s: %x", name, got)
		}
	}
}
