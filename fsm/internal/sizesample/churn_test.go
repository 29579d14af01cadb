package sizesample

import (
	"math/rand/v2"
	"testing"
)

func TestAConstantLiveSetNeedsNoNewSearchForLargeValues(t *testing.T) {
	const size, pairs, generations = 100, 5000, 300
	random, s, live := rand.New(rand.NewPCG(1, 1)), OfEmpty(), make([]uint64, pairs)
	for i := range pairs * generations {
		s.Write(Deleted(live[i%pairs]), size)
		live[i%pairs] = random.Uint64N(End)
		s.Write(Stored(live[i%pairs], 100), size)
		if i%100 == 0 {
			s.Review(size)
		}
		if !s.Wide {
			t.Fatalf("the sample starts over in generation %d", i/pairs)
		}
	}
}
