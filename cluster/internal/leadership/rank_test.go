package leadership

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// The voter a is preferred and comes first in the map, but has a flaw. The voter b has none.
func TestRankSuccessors(t *testing.T) {
	flaw := errors.New("a flaw")
	type byReason [stopping + 1]string // balancing, evacuating, yielding, leaving, steppingDown, pausing, stopping
	for _, c := range []struct {
		name string
		edit func(a *candidate, h *handover)
		want byReason
	}{
		{"no flaw", func(*candidate, *handover) {}, byReason{"a", "ab", "ab", "ab", "ab", "ab", "ab"}},
		{"lagging", func(a *candidate, _ *handover) { a.lagging = flaw }, byReason{"", "b", "b", "b", "ba", "ba", "ba"}},
		{"unreachable", func(a *candidate, _ *handover) { a.unreachable = flaw }, byReason{"", "b", "b", "b", "ba", "ba", "ba"}},
		{"halted", func(a *candidate, _ *handover) { a.halted = true }, byReason{"", "b", "b", "b", "b", "b", "ba"}},
		{"drained", func(a *candidate, _ *handover) { a.fitness = excluded }, byReason{"", "b", "ba", "ba", "ba", "ba", "ba"}},
		{"misaddressed", func(a *candidate, _ *handover) { a.misaddressed = true }, byReason{"", "b", "b", "ba", "ba", "ba", "ba"}},
		{"misaddressed, like the leader", func(a *candidate, h *handover) { a.misaddressed, h.misaddressed = true, true }, byReason{"a", "ba", "b", "ba", "ba", "ba", "ba"}},
		{"warming", func(a *candidate, _ *handover) { a.warming = true }, byReason{"", "ba", "ba", "ba", "ba", "ba", "ba"}},
		{"absent", func(a *candidate, _ *handover) { a.fitness = absent }, byReason{"", "b", "b", "b", "ba", "b", "b"}},
		{"silent", func(a *candidate, _ *handover) { a.voting, a.lagging = false, flaw }, byReason{"", "b", "b", "b", "b", "ba", "ba"}},
		{"not preferred", func(_ *candidate, h *handover) { h.preferred = "b" }, byReason{"b", "ba", "ba", "ba", "ba", "ba", "ba"}},
		{"not staying", func(_ *candidate, h *handover) { h.staying = h.staying[1:] }, byReason{"a", "ab", "ab", "b", "ab", "ab", "ab"}},
		{"fewer commits", func(a *candidate, h *handover) { a.commit, h.preferred = 8, "" }, byReason{"", "ab", "ab", "ab", "ba", "ab", "ab"}},
		{"too few commits", func(a *candidate, _ *handover) { a.commit = 7 }, byReason{"a", "ab", "ab", "ab", "b", "ab", "ab"}},
	} {
		var got byReason
		for why := range stopping + 1 {
			a, b := candidate{id: "a", voting: true, commit: 9}, candidate{id: "b", voting: true, commit: 9, place: 1}
			h := handover{reason: why, preferred: "a", staying: []raft.ServerID{"a", "b"}, minCommit: 8}
			c.edit(&a, &h)
			ids, err := rankSuccessors(h, []candidate{b, a})
			if (err == nil) != (len(ids) > 0) {
				t.Errorf("%s, reason %d: got %q and %v, want either successors or an error", c.name, why, ids, err)
			}
			for _, id := range ids {
				got[why] += string(id)
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
