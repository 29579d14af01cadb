package keyfilter

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// hashesOf returns n hashes that depend only on the seed. They are all in one slot, like keys with the same hash tag.
func hashesOf(seed uint64, n int) []uint64 {
	random, hashes := rand.New(rand.NewPCG(seed, 0)), make([]uint64, n)
	for i := range hashes {
		hashes[i] = random.Uint64() >> 14
	}
	return hashes
}

// seededTable has the same false positives in every run.
func seededTable(bytes int64) table {
	t := newTable(bytes)
	t.seed = 1
	return t
}

func grownTable(hashes []uint64) table {
	t := seededTable(0)
	for _, hash := range hashes {
		if t.holds(fullKeys) {
			t = t.doubled()
		}
		t.add(hash)
	}
	return t
}

func matchedShare(t *table, hashes []uint64) float64 {
	matched := 0
	for _, hash := range hashes {
		if t.mayContain(hash) {
			matched++
		}
	}
	return float64(matched) / float64(len(hashes))
}

// After 15 doublings, the first keys have no bits left.
func TestATableGrowsWithoutItsKeys(t *testing.T) {
	for _, n := range []int{100, 10_000, 1_500_000} {
		hashes := hashesOf(1, n)
		grown := grownTable(hashes)
		if got := matchedShare(&grown, hashes); got != 1 {
			t.Errorf("%d keys: only a share of %v matches", n, got)
		}
		falsePositives, perKey := matchedShare(&grown, hashesOf(2, 100_000)), float64(grown.bytes())/float64(n)
		t.Logf("%d keys: %.1f bytes for each, %.2f %% false positives", n, perKey, 100*falsePositives)
		if falsePositives > 0.015 || perKey > 6 {
			t.Errorf("%d keys: want at most 6 bytes for each, and 1.5 %% false positives", n)
		}
	}
}

func TestAnOverfullTableKeepsItsKeys(t *testing.T) {
	const blocks = 3000 // with fewer, the share of false positives depends on the seed
	for keysPerBlock, maxFalsePositives := range map[int]float64{32: 0.02, 43: 0.12, 1000: 1} {
		hashes, full := hashesOf(1, keysPerBlock*blocks), seededTable(blocks*blockBytes)
		for _, hash := range hashes {
			full.add(hash)
		}
		if larger := full.doubled(); matchedShare(&full, hashes) != 1 || matchedShare(&larger, hashes) != 1 {
			t.Errorf("%d keys in each block: some were lost", keysPerBlock)
		}
		if got := matchedShare(&full, hashesOf(2, 100_000)); got > maxFalsePositives {
			t.Errorf("%d keys in each block: %v false positives, want at most %v", keysPerBlock, got, maxFalsePositives)
		}
	}
}

func BenchmarkLookup(b *testing.B) {
	for _, n := range []int{10_000, 1_000_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			grown, missing := grownTable(hashesOf(1, n)), hashesOf(2, 1<<18)
			for i := 0; b.Loop(); i++ {
				grown.mayContain(missing[i%len(missing)])
			}
		})
	}
}

// BenchmarkAdd includes the growth to a million keys.
func BenchmarkAdd(b *testing.B) {
	hashes := hashesOf(1, 1<<20)
	for b.Loop() {
		s := emptySet(1 << 30)
		for at := 0; at < len(hashes); at += scanHashes {
			s.Add(1, hashes[at:][:scanHashes])
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(hashes)), "ns/key")
}
