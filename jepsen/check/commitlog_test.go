package check

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/sharding"
)

// A write that is in no log may be in the truncated part of the log of a child, or of its parent.
func TestWritesAreResolvedOnlyInCompleteLanes(t *testing.T) {
	const clusterID, shards, replicas = 1, 6, 1
	m, err := sharding.Found(clusterID, []sharding.Node{{ID: "n1", Storage: 1}}, shards, replicas)
	if err == nil {
		m, err = m.WithReserved(1, m.Group(1).Range.Middle())
	}
	if err == nil {
		m, err = m.WithPublished(1, 40) // shard 7 is split off at that entry
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		first map[uint32]uint64
		want  bool
	}{
		{map[uint32]uint64{1: 1, 7: 41, 2: 9}, true},
		{map[uint32]uint64{1: 1, 7: 42}, false},
		{map[uint32]uint64{1: 2, 7: 41}, false},
		{map[uint32]uint64{1: 1}, false},
	} {
		for _, seen := range []uint32{1, 7} {
			log := &CommitLog{layout: m, first: c.first, shards: map[string]uint32{"k": seen}}
			if got := log.lacks(&Operation{Kind: Set, Key: "k", Value: "v"}); got != c.want {
				t.Errorf("logs begin at %v, key seen in shard %d: got %v, want %v", c.first, seen, got, c.want)
			}
		}
	}
}

// A write is only known not to be committed if its shard's log is complete and does not have it.
func TestUnknownWritesAreLookedUp(t *testing.T) {
	const clusterID, shards, replicas = 1, 2, 1
	layout, err := sharding.Found(clusterID, []sharding.Node{{ID: "n1"}}, shards, replicas)
	if err != nil {
		t.Fatal(err)
	}
	log := NewCommitLog(layout)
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
