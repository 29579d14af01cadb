// Package sizesample estimates how many pairs a set has, and their bytes, from a sample that follows blind writes.
//
// Each key has a rank, which comes from its hash and so is uniformly distributed. A Sample holds the pairs whose rank
// is below a limit. Whether a key is sampled then depends only on the key and its size, so a write can update the
// sample without reading the old value. Each sampled pair stands for the inverse of its probability (Horvitz and
// Thompson, 1952).
//
// One limit for all pairs would miss rare large values, which may hold most of the bytes. So the limit also grows
// with a pair's size (priority sampling: Duffield, Lund and Thorup, 2007).
//
// Writes can only lower the limits. To raise them, at first and after deletions, the owner reads stored pairs in the
// order of their ranks. The package has no locks.
package sizesample

import (
	"math"
	"slices"
)

const (
	// RankBits is the size of a rank: enough that two keys of a sample practically never have the same.
	RankBits = 40
	// End is greater than every rank.
	End = 1 << RankBits

	weightBits = 64 - RankBits
	maxWeight  = 1<<weightBits - 1
)

// Pair is a key's rank and the size of the pair, or its deletion. Pairs sort by rank.
type Pair uint64

// Stored returns the Pair for a key and a value of so many bytes together.
func Stored(rank uint64, bytes int) Pair { return Deleted(rank) | Pair(min(bytes+1, maxWeight)) }

// Deleted returns the Pair for a key without a value.
func Deleted(rank uint64) Pair { return Pair(rank << weightBits) }

// Rank returns the rank of the pair's key.
func (p Pair) Rank() uint64 { return uint64(p >> weightBits) }

// Weight returns the size of the pair plus one, or 0 for a deletion.
func (p Pair) Weight() int { return int(p & maxWeight) }

// Sample is a sample of a set of pairs. The zero value knows nothing about its set.
type Sample struct {
	pairs   []Pair // sorted
	whole   uint64 // all pairs with smaller ranks are sampled
	scanned uint64 // at least whole; pairs from this rank on are not sampled
	// ranksPerByte times its weight is the limit for a pair between the two; 0 means no limit.
	ranksPerByte float64
	trimmed      int // len(pairs) after the last trim

	// Wide is set by the owner when it has scanned enough. Review clears it if that must be repeated.
	Wide bool
	// WasWide is set with Wide, and stays set.
	WasWide bool
}

// OfEmpty returns the sample of an empty set.
func OfEmpty() *Sample { return &Sample{whole: End, scanned: End, Wide: true, WasWide: true} }

// sizeLimit returns the rank below which a pair is sampled for its size.
func (s *Sample) sizeLimit(p Pair) uint64 {
	if s.ranksPerByte == 0 {
		return s.scanned
	}
	return uint64(min(float64(s.scanned), float64(p.Weight())*s.ranksPerByte))
}

// limit returns the rank below which a pair is sampled.
func (s *Sample) limit(p Pair) uint64 { return max(s.whole, s.sizeLimit(p)) }

// Write notes that a key was set or deleted, and reports whether the sample has lost a pair. The sample keeps about size
// pairs for the count, and as many for the bytes; if values have similar sizes, these are the same pairs.
func (s *Sample) Write(p Pair, size int) (shrank bool) {
	sampled := p.Weight() > 0 && p.Rank() < s.limit(p)
	if !sampled && (len(s.pairs) == 0 || p.Rank() > s.pairs[len(s.pairs)-1].Rank()) {
		return false
	}
	at, _ := slices.BinarySearch(s.pairs, Deleted(p.Rank()))
	found := at < len(s.pairs) && s.pairs[at].Rank() == p.Rank()
	switch {
	case sampled && found:
		s.pairs[at] = p
	case sampled:
		s.pairs = slices.Insert(s.pairs, at, p)
		if enough := max(s.trimmed, size); len(s.pairs) > enough+enough/4 {
			s.trim(size)
		}
	case found:
		s.pairs = slices.Delete(s.pairs, at, at+1)
		s.trimmed = min(s.trimmed, len(s.pairs))
	}
	return found && !sampled
}

// trim lowers both limits until at most size pairs are below each. The sample must have more than size pairs.
func (s *Sample) trim(size int) {
	s.whole = min(s.whole, s.pairs[size].Rank())
	priorities := make([]float64, len(s.pairs))
	for i, p := range s.pairs {
		priorities[i] = float64(p.Rank()) / float64(p.Weight())
	}
	slices.Sort(priorities)
	if lowered := max(priorities[size], math.SmallestNonzeroFloat64); s.ranksPerByte == 0 || lowered < s.ranksPerByte {
		s.ranksPerByte = lowered
	}
	s.pairs = slices.DeleteFunc(s.pairs, func(p Pair) bool { return p.Rank() >= s.limit(p) })
	s.trimmed = len(s.pairs)
}

// outlierShare: a pair is an outlier if it has a tenth of the sample's bytes, and ten times as many as the average pair.
const outlierShare = 10

// Estimate returns the number of pairs and their bytes. While little is scanned, one large value that happens to be
// in the sample can multiply the estimate. So until the sample is wide, such an outlier stands only for itself.
func (s *Sample) Estimate() (keys, bytes float64) {
	outlier := maxWeight
	if !s.Wide && len(s.pairs) > 0 {
		total := 0
		for _, p := range s.pairs {
			total += p.Weight()
		}
		outlier = max(total/outlierShare, total*outlierShare/len(s.pairs))
	}
	for _, p := range s.pairs {
		standsFor := End / float64(s.limit(p))
		if p.Weight() > outlier {
			standsFor = 1
		}
		keys += standsFor
		bytes += standsFor * float64(p.Weight()-1)
	}
	return keys, bytes
}

// Known reports whether the sample has an estimate.
func (s *Sample) Known() bool { return s.whole > 0 }

// Exact reports whether the sample has all pairs.
func (s *Sample) Exact() bool { return s.whole == End }

// Whole returns the rank below which all pairs are sampled.
func (s *Sample) Whole() uint64 { return s.whole }

// Scanned returns the rank from which on the sample knows nothing, not even of large values.
func (s *Sample) Scanned() uint64 { return s.scanned }

// Review reports whether the sample has too few pairs for the count, and so needs Fill. If it has too few for the bytes,
// it starts over with them, and needs Widen.
func (s *Sample) Review(size int) (starved bool) {
	if s.Exact() {
		return false
	}
	forCount, forBytes := 0, 0
	for _, p := range s.pairs {
		if p.Rank() < s.whole {
			forCount++
		}
		if p.Rank() < s.sizeLimit(p) {
			forBytes++
		}
	}
	enough := size * 2 / 3
	enoughForBytes := enough
	// If no pair is sampled for its size alone, those for the count estimate the bytes, too. Short-lived keys
	// would otherwise fall below the limit by chance again and again, and each time cause a long scan.
	if forCount == len(s.pairs) {
		enoughForBytes /= 2
	}
	if forBytes < enoughForBytes && s.ranksPerByte != 0 {
		s.scanned, s.ranksPerByte = s.whole, 0
		s.Wide = false
		s.pairs = slices.Clone(s.pairs[:forCount])
		s.trimmed = forCount
	}
	return forCount < enough
}

// Fill adds pairs, which are all those with ranks from Whole up to, but not including, end.
func (s *Sample) Fill(pairs []Pair, end uint64, size int) {
	s.whole = end
	s.Widen(pairs, end, size)
}

// Widen adds the large ones of pairs, which are all those with ranks from Scanned up to, but not including, end.
func (s *Sample) Widen(pairs []Pair, end uint64, size int) {
	s.scanned = max(s.scanned, end)
	if s.scanned == End {
		s.Wide, s.WasWide = true, true
	}
	for _, p := range pairs {
		s.Write(p, size)
	}
}
