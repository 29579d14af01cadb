package raftlog

import (
	"os"
	"path/filepath"
	"runtime"
)

// maxHeldSegments covers a journal that has grown to four times its default limit.
const maxHeldSegments = 4 * journalParts

// holdSegments keeps the oldest segments open until release is called. A file system frees a deleted file
// when its last user closes it, which can take a millisecond for each megabyte. The caller then spends
// that time instead of the committer, for which all writes wait. Errors only lose this advantage.
func holdSegments(dir string) (release func()) {
	if runtime.GOOS == "windows" { // it cannot delete open files
		return func() {}
	}
	var held []*os.File
	entries, _ := os.ReadDir(dir) // names begin with the first record
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) != ".wal" || len(held) == maxHeldSegments {
			continue
		}
		if f, err := os.Open(filepath.Join(dir, entry.Name())); err == nil {
			held = append(held, f)
		}
	}
	return func() {
		for _, f := range held {
			_ = f.Close()
		}
	}
}
