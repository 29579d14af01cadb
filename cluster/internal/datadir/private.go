package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

const (
	lostFound = "lost+found" // in the root of a file system, and owned by root

	groupBits fs.FileMode = 0o070
	otherBits fs.FileMode = 0o007
)

// ownNames are all the names that a node creates in its directory, apart from unfinished files.
var ownNames = []string{
	lockFile, identityFile, processFile, crashFile, appliedFile, journalDir, keptDir,
	VotesFile, yieldedFile, CheckFile, StoreDir, ReserveFile, ProbeFile,
}

func isOwn(name string) bool {
	return slices.Contains(ownNames, strings.TrimSuffix(strings.TrimSuffix(name, ".tmp"), ".new"))
}

// makePrivate takes away the access of other users, whoever created or copied the directory. It
// returns the reasons why everyone can still reach some of the data.
//
// Closing the directory itself is not enough: a pod's volume belongs to root, and systemd resets
// the mode at each start. So each entry is closed too, which also hides the files that Pebble and
// raft-wal create with wider modes. A directory that has other contents, such as a home directory,
// keeps its mode, because other programs may need it.
func (d *Dir) makePrivate() error {
	entries, err := os.ReadDir(d.path)
	if err != nil {
		return err
	}
	var exposed []error
	shared := false
	for _, e := range entries {
		if isOwn(e.Name()) {
			exposed = append(exposed, restrict(d.Path(e.Name())))
		} else if e.Name() != lostFound {
			shared = true
		}
	}
	if !shared && restrict(d.path) == nil {
		return nil
	}
	return errors.Join(exposed...)
}

// restrict leaves a file or directory to its owner, and returns an error if it remains open to
// everyone. Access for the group alone is no error: a pod whose user ID has changed reaches the
// files of its predecessor through its fsGroup, and cannot change their modes.
func restrict(path string) error {
	info, err := os.Stat(path)
	if err != nil || info.Mode()&(groupBits|otherBits) == 0 {
		return err
	}
	if info.Mode()&fs.ModeSticky != 0 {
		return fmt.Errorf("%s is meant for all users, like /tmp", path)
	}
	err = os.Chmod(path, info.Mode()&^(groupBits|otherBits))
	if info.Mode()&otherBits == 0 {
		return nil
	}
	return err
}

// createStoreDir creates the store's directory, which Pebble would open to everyone.
func (d *Dir) createStoreDir() error {
	if err := os.MkdirAll(d.Path(StoreDir), 0o700); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}
