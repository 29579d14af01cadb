package coordinator

import (
	"encoding/hex"
	"flag"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/kv"
)

func TestMain(m *testing.M) {
	// rapid's default of a hundred tries shows too few combinations of faults; `make sim` runs
	// thousands.
	if err := flag.Set("rapid.checks", "500"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// callTime is the time limit of a call in these tests: far longer than a few time-outs of one node
// (2 s).
const callTime = 60 * time.Second

// golden converts hex with blanks to bytes.
func golden(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		t.Fatalf("golden bytes %q: %v", text, err)
	}
	return b
}

// pairsOf returns pairs with the same value.
func pairsOf(keys []string, value string) []kv.Pair {
	pairs := make([]kv.Pair, len(keys))
	for i, key := range keys {
		pairs[i] = kv.Pair{Key: key, Value: []byte(value)}
	}
	return pairs
}
