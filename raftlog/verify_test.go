package raftlog

import (
	"bytes"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/metadb"

	"github.com/manykv/manykv/internal/testkit"
)

// closedJournal writes a record for each entry.
func closedJournal(t *testing.T, store string, entries []*raft.Log) Config {
	cfg := Config{Dir: t.TempDir(), Store: store}
	l := mustOpenSmall(t, cfg)
	for i := range entries {
		mustStore(t, l.Shard(1), entries[i:i+1])
	}
	mustClose(t, l)
	return cfg
}

// wantDamageReported checks that Open and Salvage report damage, and change no file.
func wantDamageReported(t *testing.T, cfg Config) {
	t.Helper()
	before := files(t, cfg.Dir)
	l, err := openSmall(cfg)
	if err == nil {
		mustClose(t, l)
	}
	if err == nil || !strings.Contains(err.Error(), "is damaged") {
		t.Errorf("Open: got %v, want damage", err)
	}
	err = Salvage(cfg, func(uint32, *raft.Log, bool) error { return nil })
	if _, ok := errors.AsType[*Damage](err); !ok {
		t.Errorf("Salvage: got %v, want damage", err)
	}
	if !maps.EqualFunc(before, files(t, cfg.Dir), bytes.Equal) {
		t.Error("files have changed")
	}
}

func TestDamagedSegmentListDeletesNothing(t *testing.T) {
	for intact, flipped := range map[string]string{
		`"Segments"`:        `"Sefments"`,
		`"ID":1`:            `"ID":3`,
		`"BaseIndex":2`:     `"BaseIndex":3`,
		`"NextSegmentID":2`: `"NextSegmentID":0`,
		`"SealTime":"0001`:  `"SealTime":"0003`,
		`m{"Next`:           `l{"Next`,
	} {
		t.Run(intact, func(t *testing.T) {
			cfg := closedJournal(t, StoreWAL, run(1, 1, 1, smallSegment, 10))
			dir := filepath.Join(cfg.Dir, journalDir)
			testkit.Must(t, os.Remove(filepath.Join(dir, watermarkFile))) // released versions write none
			path := filepath.Join(dir, metadb.FileName)
			testkit.Must(t, os.WriteFile(path, bytes.ReplaceAll(files(t, dir)[path], []byte(intact), []byte(flipped)), 0o600))
			wantDamageReported(t, cfg)
		})
	}
}

func TestJournalMustReachItsWatermark(t *testing.T) {
	for _, store := range []string{StoreWAL, StoreBolt} {
		t.Run(store, func(t *testing.T) {
			entries := run(1, 1, 1, 10, 20, 30)
			short, long := closedJournal(t, store, entries[:2]), closedJournal(t, store, entries)
			low, high := filepath.Join(short.Dir, journalDir, watermarkFile), filepath.Join(long.Dir, journalDir, watermarkFile)
			outdated := files(t, short.Dir)[low]
			testkit.Must(t, os.Rename(high, low))
			wantDamageReported(t, short)
			for _, afterPowerCut := range [][]byte{outdated, nil, make([]byte, len(outdated))} {
				testkit.Must(t, os.WriteFile(high, afterPowerCut, 0o600))
				l := mustOpenSmall(t, long)
				want(t, l.Shard(1), entries)
				mustClose(t, l)
			}
		})
	}
}
