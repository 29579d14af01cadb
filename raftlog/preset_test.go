package raftlog

import (
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// One write stores a term, a vote and a value. Raft's own writes of the same term and vote cost nothing, and
// later values take precedence.
func TestPreset(t *testing.T) {
	store := newMemStable()
	note := []byte("Note")
	testkit.Must(t, startVotes(store, nil).Shard(1).Preset(2, []byte("n1"), note, []byte("first")))
	votes := startVotes(store, nil)
	s := votes.Shard(1)
	expect := func(term uint64, candidate, value string) {
		t.Helper()
		current, err := s.GetUint64([]byte(keyCurrentTerm))
		testkit.Must(t, err)
		voted, chosen, err := s.vote()
		testkit.Must(t, err)
		got, err := s.Get(note)
		testkit.Must(t, err)
		if current != term || voted != term || string(chosen) != candidate || string(got) != value {
			t.Errorf("got term %d, a vote for %s in term %d and %q; want %d, %s and %q", current, chosen, voted, got, term, candidate, value)
		}
	}
	expect(2, "n1", "first")
	testkit.Must(t, s.SetUint64([]byte(keyCurrentTerm), 2))
	mustVote(t, s, 2, "n1")
	if store.writes != 1 {
		t.Errorf("got %d writes, want 1", store.writes)
	}
	testkit.Must(t, s.SetUint64([]byte(keyCurrentTerm), 3))
	mustVote(t, s, 3, "n2")
	testkit.Must(t, s.Set(note, nil))
	expect(3, "n2", "")
	if _, err := s.Get([]byte("Other")); err == nil || err.Error() != "not found" {
		t.Errorf("another key: got %v, want not found", err)
	}
	if _, err := votes.Shard(2).Get(note); err == nil || err.Error() != "not found" {
		t.Errorf("another shard: got %v, want not found", err)
	}
}
