package keyfilter

import (
	"maps"
	"math"
	"runtime"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func emptySet(maxBytes int64) *Set {
	s := New(func() int64 { return maxBytes }, func(uint64) {})
	s.Reset(true)
	return s
}

func ruledOut(s *Set, bucket uint64, hashes []uint64) (count int) {
	r := s.Read(bucket)
	defer r.Close()
	for _, hash := range hashes {
		if r.RulesOut(hash) {
			count++
		}
	}
	return count
}

// disk has the sorted hashes of each bucket. Its slices are replaced and never edited, so a shallow copy is a snapshot.
type disk map[uint64][]uint64

// iterator is a scan that has a snapshot of the disk, and has not used it yet.
type iterator struct {
	*Scan
	disk disk
}

var modelBuckets = []uint64{1, 2, 3}

// read starts anywhere, skips some buckets, and may stop early.
func (it iterator) read(t *rapid.T, s *Set) {
	first := rapid.SampledFrom(modelBuckets).Draw(t, "first bucket")
	from := rapid.SampledFrom([]uint64{0, s.Status(first).Scanned, 1 << 49}).Draw(t, "from")
	left := rapid.SampledFrom([]int{1, 30, math.MaxInt}).Draw(t, "pairs")
	it.Seek(first, from)
	for _, bucket := range modelBuckets[first-1:] {
		skipAt := rapid.SampledFrom([]int{-1, -1, 0, 5}).Draw(t, "skip at")
		start, _ := slices.BinarySearch(it.disk[bucket], from)
		for i, hash := range it.disk[bucket][start:] {
			if i == skipAt {
				it.Skip(bucket)
				break
			}
			it.Add(bucket, hash)
			left--
			if left == 0 {
				it.Flush()
				return
			}
		}
		from = 0
	}
	it.EndBucket()
}

// TestSetModel interleaves all methods. Iterators stay open meanwhile, and the limit changes.
func TestSetModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		maxBytes, stored, seed := int64(1<<20), make(disk), uint64(0)
		s := New(func() int64 { return maxBytes }, func(uint64) {})
		var open []iterator
		anyBucket := func(t *rapid.T) uint64 { return rapid.SampledFrom(modelBuckets).Draw(t, "bucket") }
		write := func(t *rapid.T, bucket uint64) []uint64 {
			seed++
			hashes := hashesOf(seed, rapid.SampledFrom([]int{1, 20, 300}).Draw(t, "keys"))
			stored[bucket] = slices.Sorted(slices.Values(slices.Concat(stored[bucket], hashes)))
			return hashes
		}
		restore := func(t *rapid.T) {
			stored = make(disk)
			for range rapid.IntRange(0, 4).Draw(t, "writes") {
				write(t, anyBucket(t))
			}
			s.Reset(len(stored) == 0)
		}
		anyIterator := func(t *rapid.T) iterator {
			open = append(open, iterator{s.Scan(), maps.Clone(stored)})
			it := rapid.SampledFrom(open).Draw(t, "iterator")
			return iterator{&Scan{set: s, ticket: it.ticket}, it.disk}
		}
		restore(t)
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				bucket := anyBucket(t)
				s.Add(bucket, write(t, bucket))
			},
			"scan": func(t *rapid.T) { anyIterator(t).read(t, s) },
			"list": func(t *rapid.T) {
				it := anyIterator(t)
				s.List(it.ticket, maps.Keys(it.disk))
			},
			"restore": restore,
			"restart": func(t *rapid.T) { s.Restart(anyBucket(t), MinBytes) },
			"discard": func(t *rapid.T) { s.Discard(anyBucket(t)) },
			"limit": func(t *rapid.T) {
				maxBytes = rapid.SampledFrom([]int64{0, 100, 600, 3000, 1 << 20}).Draw(t, "limit")
				if s.MakeRoom(0) < 0 {
					t.Fatalf("the set has %d of %d bytes", s.Bytes(), maxBytes)
				}
			},
			"": func(t *rapid.T) {
				var bytes int64
				for _, bucket := range modelBuckets {
					if lost := ruledOut(s, bucket, stored[bucket]); lost > 0 {
						t.Fatalf("bucket %d has lost %d of %d keys", bucket, lost, len(stored[bucket]))
					}
					bytes += s.Status(bucket).Bytes
				}
				if bytes != s.bytes {
					t.Fatalf("filters of %d bytes count as %d", bytes, s.bytes)
				}
			},
		})
	})
}

func heapBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

const manyBuckets = 10_000

func setOfManyBuckets(maxBytes int64, hashes []uint64) *Set {
	s := emptySet(maxBytes)
	for bucket := range uint64(manyBuckets) {
		s.Add(bucket+1, hashes)
	}
	s.MakeRoom(0)
	return s
}

func TestSetsTakeLittleMoreMemoryThanTheirLimit(t *testing.T) {
	// The runtime puts several kB on the heap whenever it starts a thread. Beside this many bytes of sets, they don't matter.
	const totalBytes = 2_100_000
	for _, maxBytes := range []int64{50_000, 700_000, 2_000_000} {
		sets := make([]*Set, totalBytes/maxBytes)
		before := heapBytes()
		for i := range sets {
			sets[i] = setOfManyBuckets(maxBytes, hashesOf(1, 10))
		}
		if each := (heapBytes() - before) / int64(len(sets)); each > maxBytes*11/10 {
			t.Errorf("a set with a limit of %d bytes takes %d", maxBytes, each)
		}
		runtime.KeepAlive(sets)
	}
}

func TestManyBucketsStayWithinTheLimit(t *testing.T) {
	stored, missing := hashesOf(1, 10), hashesOf(2, 100)
	for maxBytes, minFiltered := range map[int64]int{50_000: 100, 700_000: 1000, 2_000_000: manyBuckets} {
		s, filtered := setOfManyBuckets(maxBytes, stored), 0
		for bucket := range uint64(manyBuckets) {
			if ruledOut(s, bucket+1, stored) > 0 {
				t.Fatalf("bucket %d has lost keys", bucket+1)
			}
			if ruledOut(s, bucket+1, missing) > 0 {
				filtered++
			}
		}
		if s.Bytes() > maxBytes || filtered < minFiltered {
			t.Errorf("%d filters count as %d bytes, want at least %d in %d bytes", filtered, s.Bytes(), minFiltered, maxBytes)
		}
		s.Age()
		s.Age()
		if free := s.MakeRoom(maxBytes); free < maxBytes/2 {
			t.Errorf("idle buckets leave only %d of %d bytes to one that needs them", free, maxBytes)
		}
	}
}

func TestAFilterWithoutRoomIsGivenUp(t *testing.T) {
	s := emptySet(10_000)
	s.Add(1, hashesOf(1, 4000))
	if got := ruledOut(s, 1, hashesOf(2, 100)); got < 90 || s.Bytes() > 10_000 {
		t.Errorf("%d bytes rule out %d of 100 keys", s.Bytes(), got)
	}
	s.Add(1, hashesOf(3, 20_000))
	if s.Bytes() > bucketBytes {
		t.Errorf("a filter that matches most keys still has %d bytes", s.Bytes())
	}
}

func TestOnlyIdleFiltersGiveWay(t *testing.T) {
	s, missing := emptySet(1<<20), hashesOf(2, 100)
	for _, bucket := range modelBuckets {
		s.Add(bucket, hashesOf(1, 100))
	}
	ruledOut(s, 2, missing)
	s.Age()
	ruledOut(s, 3, missing)
	for _, want := range [][]uint64{{2, 3}, {3}, {}} {
		s.MakeRoom(1 << 20)
		kept := slices.DeleteFunc(slices.Clone(modelBuckets), func(bucket uint64) bool { return s.Status(bucket).Bytes == 0 })
		if !slices.Equal(kept, want) {
			t.Errorf("buckets %v have filters, want %v", kept, want)
		}
		s.Age()
	}
}

func TestAFilterAnswersWhileItIsReplaced(t *testing.T) {
	s := emptySet(1 << 20)
	s.Add(1, hashesOf(1, 1000))
	s.Restart(1, MinBytes)
	if got := ruledOut(s, 1, hashesOf(2, 100)); got < 90 {
		t.Errorf("only %d of 100 keys are ruled out", got)
	}
}
