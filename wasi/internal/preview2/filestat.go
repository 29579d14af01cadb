package preview2

import (
	"encoding/binary"
	"hash/fnv"
	"io/fs"
	"math"
	"time"

	"github.com/tetratelabs/wazero/experimental/sys"
	wazerosys "github.com/tetratelabs/wazero/sys"
)

// same reports whether two descriptors refer to the same file.
func (d *descriptor) same(other *descriptor) bool {
	a, err := d.file.Stat()
	b, otherErr := other.file.Stat()
	return err == 0 && otherErr == 0 && a.Dev == b.Dev && a.Ino == b.Ino
}

// fileTypes maps file modes to the cases of descriptor-type. All others are 0, unknown.
var fileTypes = map[fs.FileMode]uint8{
	fs.ModeDevice:                     1,
	fs.ModeDevice | fs.ModeCharDevice: 2,
	fs.ModeDir:                        3,
	fs.ModeNamedPipe:                  4,
	fs.ModeSymlink:                    5,
	0:                                 6, // a regular file
	fs.ModeSocket:                     7,
}

func (d *descriptor) kind() (uint8, error) {
	st, err := d.stat()
	return st.Type, err
}

// fileStat is a descriptor-stat.
type fileStat struct {
	Type                       uint8
	Links, Size                uint64
	Accessed, Modified, Change *datetime
}

func statOf(st wazerosys.Stat_t, errno sys.Errno) (fileStat, error) {
	if errno != 0 {
		return fileStat{}, errno
	}
	return fileStat{fileTypes[st.Mode.Type()], st.Nlink, uint64(st.Size), since1970(st.Atim), since1970(st.Mtim), since1970(st.Ctim)}, nil
}

// since1970 converts a time for a guest. It returns nil for times before 1970, which a datetime cannot represent.
func since1970(ns int64) *datetime {
	if ns < 0 {
		return nil
	}
	t := datetimeOf(time.Unix(0, ns))
	return &t
}

func (d *descriptor) stat() (fileStat, error) { return statOf(d.file.Stat()) }

// lookAt returns the status of a path.
func (d *descriptor) lookAt(follow uint8, name string) (wazerosys.Stat_t, sys.Errno) {
	at, errno := d.at(name)
	if errno != 0 {
		return wazerosys.Stat_t{}, errno
	}
	if follow&followLinks != 0 {
		return d.fs.Stat(at)
	}
	return d.fs.Lstat(at)
}

func (d *descriptor) statAt(follow uint8, name string) (fileStat, error) {
	return statOf(d.lookAt(follow, name))
}

// fileHash is a metadata-hash-value.
type fileHash struct{ Lower, Upper uint64 }

// hashOf identifies a file. The hash does not depend on the file's contents, because programs use it as an inode
// number.
func hashOf(st wazerosys.Stat_t, errno sys.Errno) (fileHash, error) {
	if errno != 0 {
		return fileHash{}, errno
	}
	h := fnv.New128a()
	_ = binary.Write(h, binary.LittleEndian, [2]uint64{st.Dev, st.Ino}) // writing to a hash cannot fail
	sum := h.Sum(nil)
	return fileHash{binary.LittleEndian.Uint64(sum), binary.LittleEndian.Uint64(sum[8:])}, nil
}

func (d *descriptor) hash() (fileHash, error) { return hashOf(d.file.Stat()) }

func (d *descriptor) hashAt(follow uint8, name string) (fileHash, error) {
	return hashOf(d.lookAt(follow, name))
}

// newTimestamp is the variant new-timestamp.
type newTimestamp struct {
	Case  uint8 // 0: no change, 1: now, 2: Value
	Value datetime
}

func (t newTimestamp) nanoseconds() (int64, sys.Errno) {
	switch t.Case {
	case 0:
		return sys.UTIME_OMIT, 0
	case 1:
		return time.Now().UnixNano(), 0
	}
	if t.Value.Seconds >= math.MaxInt64/uint64(time.Second) || t.Value.Nanoseconds >= uint32(time.Second) {
		return 0, sys.EINVAL
	}
	return time.Unix(int64(t.Value.Seconds), int64(t.Value.Nanoseconds)).UnixNano(), 0
}

// times calls set with the times given by a guest.
func times(accessed, modified newTimestamp, set func(atim, mtim int64) sys.Errno) sys.Errno {
	atim, errno := accessed.nanoseconds()
	if errno != 0 {
		return errno
	}
	mtim, errno := modified.nanoseconds()
	if errno != 0 {
		return errno
	}
	return set(atim, mtim)
}

func (d *descriptor) setTimes(accessed, modified newTimestamp) error {
	return failed(times(accessed, modified, func(atim, mtim int64) sys.Errno {
		errno := d.file.Utimens(atim, mtim)
		if errno == sys.ENOSYS { // the platform can only set the times of paths
			errno = d.fs.Utimens(d.path, atim, mtim)
		}
		return errno
	}))
}

func (d *descriptor) setTimesAt(follow uint8, name string, accessed, modified newTimestamp) error {
	set := d.fs.Lutimens
	if follow&followLinks != 0 {
		set = d.fs.Utimens
	}
	return d.do(name, func(at string) sys.Errno {
		return times(accessed, modified, func(atim, mtim int64) sys.Errno { return set(at, atim, mtim) })
	})
}
