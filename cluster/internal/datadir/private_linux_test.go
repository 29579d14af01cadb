package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func wantModes(t *testing.T, dir string, want map[string]fs.FileMode) {
	t.Helper()
	for name, mode := range want {
		info, err := os.Stat(filepath.Join(dir, name))
		testkit.Must(t, err)
		if got := info.Mode() &^ fs.ModeDir; got != mode {
			t.Errorf("%s has the mode %v, want %v", name, got, mode)
		}
	}
}

func mkdir(t *testing.T, path string, mode fs.FileMode) string {
	t.Helper()
	testkit.Must(t, errors.Join(os.MkdirAll(path, mode), os.Chmod(path, mode)))
	return path
}

// reopen opens and closes a directory, and returns why its data is exposed.
func reopen(t *testing.T, path string) error {
	t.Helper()
	d, err := Open(path, "n1")
	testkit.Must(t, err)
	testkit.Must(t, d.Close())
	return d.Exposed
}

func TestOnlyTheNodesOwnFilesAreClosed(t *testing.T) {
	for _, c := range []struct {
		name, other   string
		before, after fs.FileMode
	}{
		{"a volume", lostFound, 0o777, 0o700},
		{"a volume with a group", lostFound, fs.ModeSetgid | 0o775, fs.ModeSetgid | 0o700},
		{"a home directory", "public_html", 0o755, 0o755},
		{"a directory for all users", lostFound, fs.ModeSticky | 0o777, fs.ModeSticky | 0o777},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := mkdir(t, t.TempDir(), c.before)
			mkdir(t, filepath.Join(dir, c.other), 0o755)
			testkit.Must(t, reopen(t, dir))
			wantModes(t, dir, map[string]fs.FileMode{".": c.after, c.other: 0o755, StoreDir: c.before&fs.ModeSetgid | 0o700})
		})
	}
}

func TestAJournalOnAnotherDiskIsClosed(t *testing.T) {
	dir, disk := t.TempDir(), mkdir(t, t.TempDir(), 0o755)
	testkit.Must(t, reopen(t, dir))
	testkit.Must(t, os.Symlink(disk, filepath.Join(dir, journalDir)))
	testkit.Must(t, reopen(t, dir))
	wantModes(t, disk, map[string]fs.FileMode{".": 0o700})
}

func TestRecoveryClosesAnExistingDirectory(t *testing.T) {
	dir := mkdir(t, t.TempDir(), 0o755)
	n, err := CreateNew(dir, "n1", "")
	testkit.Must(t, err)
	testkit.Must(t, n.Close())
	wantModes(t, dir, map[string]fs.FileMode{".": 0o700, StoreDir: 0o700})
}

// reopenAs is reopen with the rights of another user, in this process's group.
func reopenAs(t *testing.T, user int, path string) error {
	t.Helper()
	runtime.LockOSThread() // the ID applies only to this thread
	defer runtime.UnlockOSThread()
	testkit.Must(t, syscall.Setfsuid(user))
	defer func() { testkit.Must(t, syscall.Setfsuid(0)) }()
	return reopen(t, path)
}

// applyFSGroup opens all files of a volume to their group, as the kubelet does.
func applyFSGroup(t *testing.T, volume string) {
	t.Helper()
	testkit.Must(t, filepath.Walk(volume, func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if info.IsDir() {
			return os.Chmod(path, info.Mode()|fs.ModeSetgid|0o770)
		}
		return os.Chmod(path, info.Mode()|0o660)
	}))
}

func TestAVolumeThatBelongsToRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const first, second = 65532, 65533
	volume := mkdir(t, t.TempDir(), 0o755)
	testkit.Must(t, os.Chmod(filepath.Dir(volume), 0o755))
	mkdir(t, filepath.Join(volume, lostFound), 0o700)
	applyFSGroup(t, volume)
	testkit.Must(t, reopenAs(t, first, volume))
	wantModes(t, volume, map[string]fs.FileMode{".": fs.ModeSetgid | 0o775, StoreDir: fs.ModeSetgid | 0o700})

	store := mkdir(t, filepath.Join(volume, StoreDir), 0o755)
	applyFSGroup(t, volume)
	if err := reopenAs(t, second, volume); err == nil || !strings.Contains(err.Error(), store) {
		t.Errorf("got %v, want that another user cannot close %s", err, store)
	}
	testkit.Must(t, reopenAs(t, first, volume))
	wantModes(t, volume, map[string]fs.FileMode{StoreDir: fs.ModeSetgid | 0o700, identityFile: 0o600, lostFound: fs.ModeSetgid | 0o770})

	applyFSGroup(t, volume)
	testkit.Must(t, reopenAs(t, second, volume))
	wantModes(t, volume, map[string]fs.FileMode{StoreDir: fs.ModeSetgid | 0o770})
}
