package benchload

import (
	"math"
	"math/rand/v2"
	"testing"
)

func TestZipfFollowsItsLaw(t *testing.T) {
	const draws = 200_000
	for _, keys := range []int{1, 2, zipfHead, zipfHead + 1, 100_000} {
		l := &Load{Keys: keys, Batch: draws, Zipf: NewZipf(keys)}
		counts := make(map[string]float64)
		for _, key := range l.draw("get-many", rand.New(rand.NewPCG(1, 2))) {
			counts[key]++
		}
		var total, got, want float64
		for i := range keys {
			total += math.Pow(float64(i+1), -0.99)
		}
		for i := range keys {
			got += counts[Key(l.Zipf.ranks.at(int64(i)))] / draws
			want += math.Pow(float64(i+1), -0.99) / total
			if math.Abs(got-want) > 0.004 {
				t.Fatalf("the hottest %d of %d keys got %.4f of the reads, want %.4f", i+1, keys, got, want)
			}
		}
	}
}

func TestZipfScattersHotKeys(t *testing.T) {
	const keys, hot = 1_000_000, 1000
	z := NewZipf(keys)
	var tenths [10]int
	for rank := range int64(hot) {
		tenths[z.ranks.at(rank)*len(tenths)/keys]++
	}
	for _, n := range tenths {
		if n < hot/len(tenths)/2 {
			t.Fatalf("hot keys in each tenth of the key space: %v, want about equal numbers", tenths)
		}
	}
}
