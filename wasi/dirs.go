package wasi

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/experimental/sysfs"

	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi/internal/hostfs"
	"github.com/manykv/manykv/wasi/internal/preview2"
)

// Dir is a directory that a guest may use. Neither ".." nor symbolic links lead outside.
type Dir struct {
	// Host is the directory's path on the host. Guest is the path by which the guest sees
	// it, such as "/data"; default: Host as it is spelled.
	Host, Guest string
	// Writable lets the guest change the directory's contents. By default, it can only read.
	Writable bool
}

// CheckDirs returns an error if a guest cannot use these directories. Instantiate returns the same error, but a
// program may want to know earlier.
func CheckDirs(dirs []Dir) error {
	open, err := openDirs(dirs, hostfs.Config{})
	for _, d := range open {
		err = errors.Join(err, d.FS.Close())
	}
	return err
}

// openDirs opens directories. If it returns an error, it also returns the directories that are already open.
func openDirs(dirs []Dir, cfg hostfs.Config) (open []preview2.Dir, err error) {
	hosts := make(map[string]string) // by guest path
	for _, d := range dirs {
		guest, err := d.guestPath()
		if err != nil {
			return open, err
		}
		same := strings.TrimPrefix(guest, "/") // guests treat "/data" and "data" as the same path
		if same == "." {
			same = ""
		}
		if other, twice := hosts[same]; twice {
			return open, fmt.Errorf("%w: the guest would see both %s and %s as %q", kv.ErrInvalid, other, d.Host, guest)
		}
		hosts[same] = d.Host
		cfg.Writable = d.Writable
		f, err := hostfs.Open(d.Host, cfg)
		if err != nil {
			return open, err
		}
		open = append(open, preview2.Dir{Path: guest, FS: f})
	}
	return open, nil
}

// guestPath returns the path by which the guest sees the directory.
func (d Dir) guestPath() (string, error) {
	if d.Guest == "" {
		return path.Clean(filepath.ToSlash(d.Host)), nil
	}
	if !path.IsAbs(d.Guest) || slices.Contains(strings.Split(d.Guest, "/"), "..") {
		return "", fmt.Errorf("%w: the guest's path is %q, want an absolute one without .., such as /data", kv.ErrInvalid, d.Guest)
	}
	return path.Clean(d.Guest), nil
}

// mounts configures the directories for WASI preview 1.
func mounts(dirs []preview2.Dir) wazero.FSConfig {
	config := wazero.NewFSConfig()
	for _, d := range dirs {
		config = config.(sysfs.FSConfig).WithSysFSMount(d.FS, d.Path)
	}
	return config
}
