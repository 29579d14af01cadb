package workload

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/kv"
)

func pair(key, value string) kv.Pair { return kv.Pair{Key: key, Value: []byte(value)} }

func TestLedger(t *testing.T) {
	ledger := NewLedger()
	write := func(value string, outcome kv.Outcome) {
		ledger.note([]kv.Pair{pair("k", value)}, []kv.Outcome{outcome})
	}
	write("first", kv.OutcomeApplied)
	write("refused", kv.OutcomeNotApplied)
	write("second", kv.OutcomeApplied)
	write("perhaps", kv.OutcomeUnknown)
	if n := ledger.Acknowledged(); n != 2 {
		t.Errorf("%d writes acknowledged, want 2", n)
	}
	for _, c := range []struct {
		found string
		right bool
	}{
		{"second", true},
		{"perhaps", true},
		{"first", false}, // older than the last acknowledged value
		{"refused", false},
		{"foreign", false},
		{"", false}, // lost
	} {
		var at *kv.Pair
		if c.found != "" {
			p := pair("k", c.found)
			at = &p
		}
		err := ledger.compare([]string{"k"}, []*kv.Pair{at})
		if (err == nil) != c.right {
			t.Errorf("found %q: got error %v, want valid: %v", c.found, err, c.right)
		}
		if err != nil && !strings.Contains(err.Error(), `"second"`) {
			t.Errorf("found %q: got error %v, want one with the acknowledged value", c.found, err)
		}
	}
}

func TestKeyWithOnlyUnknownWritesMayBeMissing(t *testing.T) {
	ledger := NewLedger()
	ledger.note([]kv.Pair{pair("k", "perhaps")}, []kv.Outcome{kv.OutcomeUnknown})
	if err := ledger.compare([]string{"k"}, []*kv.Pair{nil}); err != nil {
		t.Error(err)
	}
}
