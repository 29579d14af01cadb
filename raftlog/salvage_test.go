package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// TestSalvage damages one record of a journal that two shards share.
func TestSalvage(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: t.TempDir()}
	l := mustOpenSmall(t, cfg)
	records := []struct {
		shard       uint32
		index, term uint64
	}{
		{shard: 1, index: 1, term: 1},
		{shard: 2, index: 1, term: 1},
		{shard: 1, index: 2, term: 1},
		{shard: 2, index: 2, term: 1},
		{shard: 1, index: 3, term: 1},
		{shard: 2, index: 3, term: 1},
		{shard: 1, index: 4, term: 2},
		{shard: 2, index: 3, term: 2},
		{shard: 2, index: 4, term: 2},
	}
	s := saved{dir: cfg.Dir}
	for _, r := range records {
		e := run(r.shard, r.index, r.term, 60)
		mustStore(t, l.Shard(r.shard), e)
		s.entries = append(s.entries, e...)
	}
	mustClose(t, l)
	s.path, s.content = firstSegment(t, filepath.Join(cfg.Dir, journalDir))
	at := s.recordAt(t)
	for _, c := range []struct {
		damaged int // record, from 1 on
		want    string
	}{
		{1, "1:2! 1:3 1:4 2:1! 2:2 2:3 2:4"}, // nothing is known of what record 1 had
		{3, "1:1 1:3! 1:4 2:1 2:2 2:3 2:4"},
		{4, "1:1 1:2 1:3 1:4 2:1 2:3! 2:4"}, // shard 1 goes on in the same term
		{6, "1:1 1:2 1:3 1:4! 2:1 2:2 2:3! 2:4"},
		{8, "1:1 1:2 1:3 1:4 2:1 2:2 2:3 2:4!"}, // 2:3 was replaced
	} {
		content := bytes.Clone(s.content)
		content[at[c.damaged-1]+80] ^= 1
		var got []string
		err := Salvage(s.damaged(t, content), func(shard uint32, e *raft.Log, detached bool) error {
			text := fmt.Sprintf("%d:%d", shard, e.Index)
			if detached {
				text += "!"
			}
			got = append(got, text)
			return nil
		})
		if damage := (*Damage)(nil); !errors.As(err, &damage) || damage.Records != 1 || !strings.Contains(err.Error(), fmt.Sprintf("record %d: ", c.damaged)) {
			t.Errorf("record %d: got %v, want that it is damaged", c.damaged, err)
		}
		if want := strings.Fields(c.want); !slices.Equal(got, want) {
			t.Errorf("without record %d: got %v, want %v", c.damaged, got, want)
		}
	}
	s.content[at[len(records)-1]+80] ^= 1
	err := Salvage(s.damaged(t, s.content), func(uint32, *raft.Log, bool) error { return nil })
	if damage := (*Damage)(nil); !errors.As(err, &damage) || !strings.Contains(err.Error(), "the last record") {
		t.Errorf("got %v, want that the last record is damaged", err)
	}
}

// TestReadVotesDamage: a file that bbolt cannot use is an error, not a crash.
func TestReadVotesDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "votes.db")
	v, err := OpenVotes(VotesConfig{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(v.Shard(1).SetUint64([]byte(keyCurrentTerm), 7), v.Close()); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if v, err = ReadVotes(path); err != nil || v.Close() != nil {
		t.Fatalf("an intact file: got %v", err)
	}
	flipped := bytes.Clone(content)
	for i := range flipped {
		if i >= 2*os.Getpagesize() { // behind the pages that bbolt checks itself
			flipped[i] ^= 0xff
		}
	}
	for name, damaged := range map[string][]byte{"flipped": flipped, "short": content[:2*os.Getpagesize()], "empty": {}} {
		if err := os.WriteFile(path, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadVotes(path); err == nil {
			t.Errorf("%s: got no error", name)
		}
	}
}

func TestSalvageDoesNotNeedTheWatermark(t *testing.T) {
	t.Parallel()
	cfg := Config{Dir: t.TempDir()}
	l := mustOpenSmall(t, cfg)
	entries := run(1, 1, 1, 60)
	mustStore(t, l.Shard(1), entries)
	mustClose(t, l)
	path := filepath.Join(cfg.Dir, journalDir, watermarkFile)
	if err := errors.Join(os.Remove(path), os.Mkdir(path, 0o700)); err != nil { // even root cannot read this
		t.Fatal(err)
	}
	found := 0
	err := Salvage(cfg, func(uint32, *raft.Log, bool) error {
		found++
		return nil
	})
	if _, reported := errors.AsType[*Damage](err); found != len(entries) || !reported {
		t.Errorf("got %d entries and %v, want %d and the damage", found, err, len(entries))
	}
}
