package fsm

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/pebblefs"
	"github.com/manykv/manykv/internal/host/durable"
)

// RemoveLeftovers removes the tables that a closed store does not use, such as those of a flush that filled the disk,
// and its earlier manifests. Open makes room only after it has written a new manifest. RemoveLeftovers needs no free space.
func RemoveLeftovers(dir string) (err error) {
	s, err := Open(Config{Dir: dir, ReadOnly: true, Fatal: func(error) {}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	if err := pebblefs.VerifyManifest(s.fs, dir); err != nil { // a read-only store opens anyway
		return fmt.Errorf("fsm: %w", err)
	}
	levels, err := s.db.SSTables()
	if err != nil {
		return fmt.Errorf("fsm: listing tables: %w", err)
	}
	used := make(map[uint64]bool)
	for _, level := range levels {
		for i := range level {
			used[uint64(level[i].BackingSSTNum)] = true
		}
	}
	names, err := s.fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names { // the last process may have died before it synced the change that made a table obsolete
		if _, isManifest := manifestNumber(name); isManifest {
			err = errors.Join(err, durable.Sync(filepath.Join(dir, name)))
		}
	}
	if err := errors.Join(err, durable.Sync(dir)); err != nil {
		return err
	}
	for _, name := range names {
		digits, isTable := strings.CutSuffix(name, ".sst")
		if number, malformed := strconv.ParseUint(digits, 10, 64); isTable && malformed == nil && !used[number] {
			err = errors.Join(err, s.fs.Remove(filepath.Join(dir, name)))
		}
	}
	return errors.Join(err, removeEarlierManifests(s.fs, dir, names))
}

// removeEarlierManifests removes the manifests that Pebble keeps for debugging. The current one must be durable.
func removeEarlierManifests(fs vfs.FS, dir string, names []string) error {
	store, err := pebble.Peek(dir, fs)
	if err != nil {
		return err
	}
	current, _ := manifestNumber(fs.PathBase(store.ManifestFilename))
	for _, name := range names {
		if number, ok := manifestNumber(name); ok && number < current {
			err = errors.Join(err, fs.Remove(filepath.Join(dir, name)))
		}
	}
	return err
}

func manifestNumber(name string) (number uint64, ok bool) {
	digits, isManifest := strings.CutPrefix(name, "MANIFEST-")
	number, err := strconv.ParseUint(digits, 10, 64)
	return number, isManifest && err == nil
}
