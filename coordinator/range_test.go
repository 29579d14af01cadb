package coordinator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/manykv/manykv/coordinator/scan"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// splitting serves sorted pages of any length, and splits its shards at any moment.
type splitting struct {
	keys []string // sorted

	mu     sync.Mutex // guards the fields below
	random *rand.Rand
	firsts []uint64 // the first hashes of all shards but one, sorted
	asked  int      // keys
}

func (s *splitting) list(_ context.Context, cursor uint64, f Filter) (p Page, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.firsts) < 8 && s.random.IntN(4) == 0 {
		s.firsts = append(s.firsts, s.random.Uint64())
		slices.Sort(s.firsts)
	}
	if i, _ := slices.BinarySearch(s.firsts, cursor+1); i < len(s.firsts) {
		p.Next = s.firsts[i]
	}
	p.Sorted = true
	maxKeys := 1 + s.random.IntN(max(f.Most, 50))
	s.asked = max(s.asked, f.Most)
	for _, key := range s.keys {
		h := sharding.HashString(testBucket, key)
		if key < f.From || f.To != "" && key >= f.To || h < cursor || f.Until != 0 && h >= f.Until || p.Next != 0 && h >= p.Next {
			continue
		}
		if len(p.Keys) == maxKeys {
			p.NextKey = key
			break
		}
		p.Keys = append(p.Keys, key)
	}
	return p, nil
}

func TestRangesAndWalksSurviveSplits(t *testing.T) {
	keys := make([]string, 600)
	for i := range keys {
		keys[i] = fmt.Sprintf("k%03d", i)
	}
	r, want := kv.Range{From: "k010", To: "k590"}, keys[10:590]
	for seed := range uint64(30) {
		s := &splitting{keys: keys, random: rand.New(rand.NewPCG(seed, 0))}
		limit := []int{0, 1, 37}[seed%3]
		var got []string
		for page, err := range scan.Range(t.Context(), nil, s.list, r, limit) {
			if err != nil || len(page) == 0 {
				t.Fatalf("seed %d: a page %q, %v", seed, page, err)
			}
			got = append(got, page...)
		}
		if limit == 0 && !slices.Equal(got, want) || limit > 0 && (!slices.Equal(got, want[:limit]) || s.asked > limit) {
			t.Errorf("seed %d, limit %d: got %q in pages of up to %d", seed, limit, got, s.asked)
		}
		got, s.firsts = nil, nil
		for walk := scan.NewWalk(s.list, scan.RangeFilter(r), 0, 0); !walk.Done(); {
			p, _ := walk.Next(t.Context())
			got = append(got, p.Keys...)
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("seed %d: walked %q", seed, got)
		}
	}
}
