package transport

import (
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestRoundTripIsKnownOnceConnected(t *testing.T) {
	t.Parallel()
	for _, c := range []Carrier{CarrierTCP, CarrierQUIC} {
		w := newCluster(t, "a")
		w.carrier = c
		n1 := w.node("n1")
		w.node("n2")
		if got := n1.RoundTripTo("n2"); got != 0 {
			t.Errorf("%s: %v without a connection, want 0", c, got)
		}
		_, err := n1.Call(testContext(t), "n2", anyMethod, nil)
		testkit.Must(t, err)
		if got := n1.RoundTripTo("n2"); got <= 0 || got > testWait {
			t.Errorf("%s: got %v, want a round trip", c, got)
		}
	}
}
