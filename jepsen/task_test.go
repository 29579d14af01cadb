//go:build unix

package jepsen

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/sharding"
)

// The default run has released versions, and must still have every task.
func TestTasksBesideReleases(t *testing.T) {
	mixed := Config{Setup: Setup{Nodes: 3}, Releases: []Program{{Release: "old"}}}
	c, err := mixed.withDefaults()
	if err != nil || !slices.Equal(c.Tasks, TaskNames) || !c.late("ordered") || c.late(pipelinesTask) {
		t.Errorf("got tasks %q and error %v, want all tasks, with ordered after the upgrade and pipelines before it", c.Tasks, err)
	}
	mixed.Faults = []string{Exchange} // no upgrade
	if c, err = mixed.withDefaults(); err != nil || slices.ContainsFunc(c.Tasks, needsNewest) || !slices.Contains(c.Tasks, pipelinesTask) {
		t.Errorf("got tasks %q and error %v, want those that the first formats support", c.Tasks, err)
	}
	mixed.Tasks = []string{"ordered"}
	if _, err = mixed.withDefaults(); err == nil {
		t.Error("a task that could never begin was accepted")
	}
}

func TestSessionsAreJudged(t *testing.T) {
	for _, c := range []struct {
		name         string
		tried, least uint64
		value        string
		found, right bool
	}{
		{"nothing yet", 0, 0, "", false, true},
		{"its own write", 3, 3, "\x00\x00\x00\x00\x00\x00\x00\x03", true, true},
		{"a write of unknown outcome", 3, 2, "\x00\x00\x00\x00\x00\x00\x00\x03", true, true},
		{"an older write", 3, 3, "\x00\x00\x00\x00\x00\x00\x00\x02", true, false},
		{"nothing after a write", 3, 3, "", false, false},
		{"a value that was never written", 3, 3, "\x00\x00\x00\x00\x00\x00\x00\x04", true, false},
		{"no number", 3, 0, "x", true, false},
		{"a longer value", 3, 0, "\x00\x00\x00\x00\x00\x00\x00\x03x", true, false},
	} {
		k := &ownKey{name: "k", tried: c.tried, least: c.least}
		if err := k.is([]byte(c.value), c.found); (err == nil) != c.right {
			t.Errorf("%s: got error %v, want valid: %v", c.name, err, c.right)
		}
	}
	k := &ownKey{tried: 5, least: 1}
	if k.is(k.value(4), true) != nil || k.is(k.value(3), true) == nil {
		t.Error("a read of an older value than the previous read was accepted")
	}
}

func TestListingsAreJudged(t *testing.T) {
	all := make([]string, stableKeys)
	for i := range all {
		all[i] = stableKey(i)
	}
	pages := func(keys ...string) func(cursor uint64) ([]string, uint64, error) {
		const size = 700
		return func(cursor uint64) ([]string, uint64, error) {
			end := min(int(cursor)+size, len(keys))
			next := uint64(end)
			if end == len(keys) {
				next = 0
			}
			return keys[cursor:end], next, nil
		}
	}
	for what, keys := range map[string][]string{
		"a key is missing":  all[1:],
		"a duplicate key":   append(slices.Clone(all), churnKey(1), churnKey(1)),
		"an unknown key":    append(slices.Clone(all), "other"),
		"an additional key": append(slices.Clone(all), "stable-x"),
	} {
		if err := new(Listing).scan(pages(keys...)); !errors.Is(err, errWrongListing) {
			t.Errorf("%s: got error %v, want %v", what, err, errWrongListing)
		}
	}
	if err := new(Listing).scan(pages(append(slices.Clone(all), churnKey(1), churnKey(2))...)); err != nil {
		t.Error(err)
	}
}

func TestLargeValuesAreJudged(t *testing.T) {
	k := &ownKey{name: "own-0-1", large: true, tried: 3, least: 2}
	second, third := k.value(2), k.value(3)
	broken := slices.Clone(third)
	broken[len(broken)/2] ^= 1
	for what, c := range map[string]struct {
		value []byte
		found bool
	}{"an older value": {k.value(1), true}, "no value": {nil, false}, "a flipped bit": {broken, true}, "a truncated value": {third[:len(third)-1], true}, "a short value": {third[:9], true}} {
		if k.is(c.value, c.found) == nil {
			t.Errorf("%s was accepted", what)
		}
	}
	if k.is(second, true) != nil || k.is(third, true) != nil || k.is(second, true) == nil {
		t.Error("a correct value was rejected, or one accepted that is older than the previous read")
	}
}

// A write is only known not to be committed if its shard's log is complete and does not have it.
func TestUnknownWritesAreLookedUp(t *testing.T) {
	layout, err := sharding.Found(1, []sharding.Node{{ID: "n1"}}, 2, 1)
	if err != nil {
		t.Fatal(err)
	}
	log := &commitLog{layout: layout, writes: make(map[[2]string]bool), shards: make(map[string]uint32), first: make(map[uint32]uint64)}
	lines := `{"shard":1,"index":1,"pairs":[{"key":"a","value":{"begins_hex":"7631"}}]}
{"shard":2,"index":7,"pairs":[{"key":"b","value":{"begins_hex":"7631"}},{"key":"c"}]}
{"shard":1,"index":2}
{"shard":1,"index":3,"kind":"increment","command":1,"commands":2,"delta":1,"pairs":[{"key":"n"}]}
{"shard":1,"index":3,"kind":"set","command":2,"commands":2,"pairs":[{"key":"a","value":{"begins_hex":"7633"}}]}
`
	if err := log.lines(strings.NewReader(lines)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		op    Operation
		lacks bool
	}{
		{Operation{Kind: Set, Key: "a", Value: "v1"}, false},
		{Operation{Kind: Set, Key: "a", Value: "v2"}, true},
		{Operation{Kind: Set, Key: "a", Value: "v3"}, false}, // in a bundle, after an increment
		{Operation{Kind: Swap, Key: "a", Value: "v2"}, true},
		{Operation{Kind: Delete, Key: "a"}, false},
		{Operation{Kind: Increment, Key: "a"}, false},
		{Operation{Kind: Set, Key: "b", Value: "v2"}, false},  // the log was truncated
		{Operation{Kind: Set, Key: "zz", Value: "v2"}, false}, // its shard is unknown
	} {
		if got := log.lacks(&c.op); got != c.lacks {
			t.Errorf("%v: lacks returned %v, want %v", &c.op, got, c.lacks)
		}
	}
	if err := log.lines(strings.NewReader("{")); err == nil {
		t.Error("an incomplete line was accepted")
	}
}
