package raftlog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/manykv/manykv/internal/testkit"
)

func TestDeletedSegmentsAreFreedOnRelease(t *testing.T) {
	path := filepath.Join(t.TempDir(), segment.FileName(types.SegmentInfo{ID: 1, BaseIndex: 1}))
	isOpen := func() bool {
		descriptors, err := filepath.Glob("/proc/self/fd/*")
		testkit.Must(t, err)
		for _, fd := range descriptors {
			if target, _ := os.Readlink(fd); strings.HasPrefix(target, path) {
				return true
			}
		}
		return false
	}
	testkit.Must(t, os.WriteFile(path, nil, 0o600))
	release := holdSegments(filepath.Dir(path))
	testkit.Must(t, os.Remove(path))
	if !isOpen() {
		t.Error("deleting the segment has freed it")
	}
	release()
	if isOpen() {
		t.Error("the segment keeps its disk space")
	}
}
