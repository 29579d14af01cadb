package workload

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/manykv/manykv/kv"
)

// keysWithAPast returns a set whose keys are named after what has happened to them, and the time at which a listing
// began.
func keysWithAPast() (s *keySet, began uint64) {
	s = new(keySet)
	write := func(to presence, outcome kv.Outcome, keys ...string) {
		for _, key := range keys {
			s.write([]string{key}, to)([]kv.Outcome{outcome})
		}
	}
	write(present, kv.OutcomeApplied, "deleted", "deleting", "expiring", "going", "kept", "lost-delete", "overwriting", "set")
	write(uncertain, kv.OutcomeApplied, "expiring", "set")
	write(present, kv.OutcomeApplied, "set")
	write(absent, kv.OutcomeApplied, "deleted")
	write(absent, kv.OutcomeNotApplied, "kept")
	write(absent, kv.OutcomeUnknown, "lost-delete")
	write(present, kv.OutcomeUnknown, "lost-set")
	write(present, kv.OutcomeNotApplied, "refused")
	began = s.now()
	write(present, kv.OutcomeApplied, "coming", "set")
	write(absent, kv.OutcomeApplied, "going", "deleted")
	s.write([]string{"deleting"}, absent)
	s.write([]string{"overwriting", "setting"}, present)
	return s, began
}

func TestRangesAreJudged(t *testing.T) {
	s, began := keysWithAPast()
	for _, c := range []struct {
		r      kv.Range
		listed string
		wrong  string // a part of the error; "" if the listing is right
	}{
		{listed: "kept overwriting set"},
		{listed: "coming deleting expiring going kept lost-delete lost-set overwriting set setting"},
		{r: kv.Range{From: "kept", To: "set"}, listed: "kept overwriting"},
		{r: kv.Range{Prefix: "s"}, listed: "set"},
		{r: kv.Range{From: "z", To: "a"}},
		{listed: "kept overwriting", wrong: `"set" is missing`},
		{listed: "kept set", wrong: `"overwriting" is missing`},
		{listed: "overwriting set", wrong: `"kept" is missing`},
		{r: kv.Range{From: "set"}, wrong: `"set" is missing`},
		{listed: "deleted kept overwriting set", wrong: `"deleted" was deleted`},
		{listed: "kept overwriting refused set", wrong: `"refused" was deleted before it began, or never set`},
		{listed: "kept other overwriting set", wrong: `"other" was deleted before it began, or never set`},
		{listed: "overwriting kept set", wrong: `"kept" follows`},
		{listed: "kept kept overwriting set", wrong: `"kept" follows`},
		{r: kv.Range{To: "set"}, listed: "kept overwriting set", wrong: `"set" is outside`},
		{r: kv.Range{From: "l"}, listed: "kept overwriting set", wrong: `"kept" is outside`},
		{r: kv.Range{Prefix: "k"}, listed: "kept set", wrong: `"set" is outside`},
	} {
		err := s.checkKeys(c.r, began, strings.Fields(c.listed))
		if (err == nil) != (c.wrong == "") || err != nil && !strings.Contains(err.Error(), c.wrong) {
			t.Errorf("%+v with %q: got error %v, want %q", c.r, c.listed, err, c.wrong)
		}
	}
}

func TestCountsAreJudged(t *testing.T) {
	s, began := keysWithAPast()
	for r, want := range map[kv.Range][2]int{{}: {3, 10}, {Prefix: "s"}: {1, 2}, {From: "k", To: "l"}: {1, 1}} {
		for count := range 12 {
			if err := s.checkCount(r, began, count); (err == nil) != (want[0] <= count && count <= want[1]) {
				t.Errorf("%+v with %d keys: got error %v, want %d to %d keys to be accepted", r, count, err, want[0], want[1])
			}
		}
	}
}

func TestIndexesAreComparedWithPairs(t *testing.T) {
	// Each story has the results of the listings in turn: pairs, index, pairs.
	for story, want := range map[string]error{
		"a b, a b, a b":             nil,
		"a b, a b, a, a, a, a":      nil, // b expires
		"a b, a, a b":               errWrongListing,
		"a, a b, a":                 errWrongListing,
		"a b, b a, a b":             errWrongListing,
		"a b c, a c, a b, a b,,a b": errWrongListing,
	} {
		results := strings.Split(story, ",")
		next := func() (keys []string, _ error) {
			keys, results = strings.Fields(results[0]), results[1:]
			return keys, nil
		}
		if err := compareIndex(next, next); !errors.Is(err, want) {
			t.Errorf("%s: got error %v, want %v", story, err, want)
		}
	}
}

// Empty ranges would pass every check.
func TestRandomRangesHaveKeys(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var keys []string
	for place := range orderedPlaces {
		keys = append(keys, placeName(place)+"0")
	}
	var empty, few, many int
	for range 100 {
		r, n := randomRange(random), 0
		for _, key := range keys {
			if inRange(r, key) {
				n++
			}
		}
		switch {
		case n == 0:
			empty++
		case n < 1000:
			few++
		default:
			many++
		}
	}
	if empty > 25 || few < 25 || many < 10 {
		t.Errorf("of 100 ranges, %d are empty, %d have few keys and %d many", empty, few, many)
	}
}
