package fsm

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testhook/invariant"
	"github.com/manykv/manykv/internal/testkit"
)

func TestInvariantOfProgress(t *testing.T) {
	for _, c := range []struct {
		index, time uint64
		violated    bool
	}{{6, 100, false}, {5, 100, true}, {6, 99, true}} {
		m := idle()
		m.rec.Index, m.rec.Time = 5, 100
		m.publishPosition()
		m.rec.Index, m.rec.Time = c.index, c.time
		got := testkit.PanicOf(m.checkAdvanced)
		if strings.Contains(got, "goes from index 5") != (c.violated && invariant.Enabled) {
			t.Errorf("%+v: the panic is %q, with checks %v", c, got, invariant.Enabled)
		}
	}
}
