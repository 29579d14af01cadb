package records

import (
	"bytes"
	"encoding/json"
	"io"
	"testing"
	"unicode/utf8"

	"github.com/manykv/manykv/kv"
)

// golden lines and their pairs.
var golden = []struct {
	line string
	pair kv.Pair
}{
	{`{"key":"k","value":"text"}`, kv.Pair{Key: "k", Value: []byte("text")}},
	{`{"key":"","value":""}`, kv.Pair{Key: "", Value: []byte{}}},
	{`{"key":"<&>","value":"ü\n\u0000"}`, kv.Pair{Key: "<&>", Value: []byte("ü\n\x00")}},
	{`{"key":"k","value_base64":"AP8="}`, kv.Pair{Key: "k", Value: []byte{0x00, 0xff}}},
	{`{"key":"😀","value":"😀"}`, kv.Pair{Key: "😀", Value: []byte("😀")}},
}

// written returns the pair as export writes it.
func written(t *testing.T, p *kv.Pair) string {
	t.Helper()
	var out bytes.Buffer
	if err := encoder(&out).Encode(Encode(p.Key, &kv.Item{Value: p.Value})); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// encoder writes lines as manykv does.
func encoder(to io.Writer) *json.Encoder {
	e := json.NewEncoder(to)
	e.SetEscapeHTML(false)
	return e
}

func TestPairsAreWrittenAndReadAsDocumented(t *testing.T) {
	for _, g := range golden {
		if got := written(t, &g.pair); got != g.line+"\n" {
			t.Errorf("%q: got %s, want %s", g.pair, got, g.line)
		}
		if pair, err := pairIn([]byte(g.line), 1, Options{}); err != nil || pair.Key != g.pair.Key || !bytes.Equal(pair.Value, g.pair.Value) {
			t.Errorf("%s: got %q, %v, want %q", g.line, pair, err, g.pair)
		}
	}
}

// FuzzEncode: every pair survives a round trip, alone and after others.
func FuzzEncode(f *testing.F) {
	for _, g := range golden {
		f.Add(g.pair.Key, g.pair.Value)
	}
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		if !utf8.ValidString(key) { // buckets reject it
			return
		}
		pair := kv.Pair{Key: key, Value: value}
		line, n := written(t, &pair), 0
		for got, err := range Pairs(bytes.NewReader([]byte(line+"null\n"+line)), Options{}) {
			n++
			if err != nil || got.Key != key || !bytes.Equal(got.Value, value) {
				t.Fatalf("got %q, %v, want %q", got.Pair, err, pair)
			}
		}
		if n != 2 {
			t.Fatalf("got %d pairs, want 2", n)
		}
	})
}
