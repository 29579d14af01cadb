package space

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/testkit"
)

func TestOnASharedDiskOnlyTheFileIsSmaller(t *testing.T) {
	for _, c := range []struct {
		cfg                   Config
		disk, margin, reserve int64 // in MiB
	}{
		{Config{}, 500_000, 4096, 2048},
		{Config{Shared: true}, 500_000, 4096, 256},
		{Config{Shared: true}, 1024, 64, 64},
		{Config{Shared: true, Kept: 2048 * mib}, 500_000, 1024, 1024},
	} {
		if got := c.cfg.limitsFor(c.disk*mib, 1500*mib); got.margin != c.margin*mib || got.reserve != c.reserve*mib {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}

// Older programs left large files in local clusters.
func TestALargeFileOnASharedDiskShrinks(t *testing.T) {
	path := filepath.Join(t.TempDir(), "reserve")
	testkit.Must(t, os.WriteFile(path, nil, 0o600))
	testkit.Must(t, os.Truncate(path, 512*mib)) // sparse
	d, err := Open(Config{Path: path, Shared: true, Logger: slog.New(slog.DiscardHandler), measure: func(string) (diskspace.Usage, error) {
		return diskspace.Usage{Size: 500_000 * mib, Free: 400_000 * mib}, nil
	}})
	testkit.Must(t, err)
	testkit.Must(t, d.measure(using(1500)))
	info, err := os.Stat(path)
	testkit.Must(t, err)
	if info.Size() != 256*mib || d.Status().Reserve != 256*mib {
		t.Errorf("got %+v and a file of %d bytes, want 256 MiB", d.Status(), info.Size())
	}
}

func TestAJournalCountsTheSameThroughoutItsCycle(t *testing.T) {
	const limit, margin = 8, 16
	for name, c := range map[string]struct{ size, live, want int64 }{
		"empty":                    {0, 0, 4},
		"at its limit":             {8, 8, 4},
		"being truncated":          {10, 2, 4},
		"kept for a follower":      {20, 20, 16},
		"without room to truncate": {20, 2, 14},
	} {
		if got := SteadyJournal(c.size, c.live, limit, margin); got != c.want {
			t.Errorf("%s: counts as %d, want %d", name, got, c.want)
		}
	}
}
