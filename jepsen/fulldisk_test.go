//go:build linux

package jepsen

import (
	"context"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/testkit"
)

const (
	smallDisk = 128 << 20 // enough for a node's files and some data
	largeDisk = 1 << 30
	fillTime  = 3 * time.Minute // limit for filling the small disk
)

// TestFullDisk gives one node a small disk and writes until it is full. The node must log that and keep running, while the
// others continue. With more space it must catch up, and no write may be lost.
func TestFullDisk(t *testing.T) {
	testkit.Slow(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root, to mount a small file system")
	}
	t.Parallel()
	var dir string
	h := startNodesWith(t, func(cfg *cluster.Config) {
		cfg.JournalBytes = soakJournal
		if cfg.Name == "n3" {
			dir, cfg.DiskReserveBytes = cfg.DataDir, 2*cluster.MinDiskReserveBytes
			mountSmall(t, dir)
		}
	})
	node := h.nodes[2]
	b := h.routed().Bucket
	ctx, cancel := context.WithTimeout(t.Context(), fillTime)
	defer cancel()
	const batches = smallDisk * 5 / 4 / (loadBatch * loadValue)
	for n := range int64(batches) {
		testkit.Must(t, setLoad(ctx, b, n))
	}
	said, err := os.ReadFile(h.files[2])
	testkit.Must(t, err)
	if text := string(said); node.Gone(0) || !strings.Contains(text, "the disk is exhausted") {
		t.Fatalf("the node has stopped, or its log does not mention its full disk; it ends with %q", text[max(0, len(text)-500):])
	}
	testkit.Must(t, syscall.Mount("manykv-test", dir, "tmpfs", syscall.MS_REMOUNT, fmt.Sprintf("size=%d", largeDisk)))
	asking := h.client(false)
	h.awaitWhole(asking)
	through := h.through(2).Bucket
	for n := range int64(batches) {
		checkLoad(t, through, n)
	}
	h.sameHashes(asking)
}

func mountSmall(t *testing.T, dir string) {
	t.Helper()
	testkit.Must(t, os.MkdirAll(dir, 0o700))
	testkit.Must(t, syscall.Mount("manykv-test", dir, "tmpfs", 0, fmt.Sprintf("size=%d", smallDisk)))
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}
