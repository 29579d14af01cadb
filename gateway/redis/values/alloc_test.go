package values

import (
	"bytes"
	"testing"
	"time"
)

func TestParsingASetWithATTLAllocatesNothing(t *testing.T) {
	args := bytes.Fields([]byte("SET key value EX 60"))
	if n := testing.AllocsPerRun(100, func() {
		if w := SetBlindly(args); w.TTL != time.Minute {
			t.Fatalf("got %+v, want a TTL of a minute", w)
		}
	}); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
