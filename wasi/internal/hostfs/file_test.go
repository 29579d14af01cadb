package hostfs

import (
	"bytes"
	"io"
	"io/fs"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero/experimental/sys"
)

// open opens a file, and closes it at the end of the test.
func open(t *testing.T, f *FS, name string, flag sys.Oflag) sys.File {
	t.Helper()
	file, errno := f.OpenFile(name, flag, 0o600)
	works(t, errno)
	t.Cleanup(func() { works(t, file.Close()) })
	return file
}

func TestReadAndWrite(t *testing.T) {
	f, _ := tree(t, Config{Writable: true}, map[string]string{"in/a": "0123456789"})
	file := open(t, f, "a", sys.O_RDWR)
	buf := make([]byte, 4)
	reads := func(name, want string, n int, errno sys.Errno) {
		t.Helper()
		if got := string(buf[:n]); got != want || errno != 0 {
			t.Errorf("%s: %q, %v; want %q", name, got, errno, want)
		}
	}
	n, errno := file.Read(buf)
	reads("read", "0123", n, errno)
	n, errno = file.Pread(buf, 8)
	reads("pread over the end", "89", n, errno)
	n, errno = file.Pread(buf, 100)
	reads("pread after the end", "", n, errno)
	n, errno = file.Read(buf)
	reads("pread does not move", "4567", n, errno)
	if at, errno := file.Seek(-3, io.SeekEnd); at != 7 || errno != 0 {
		t.Errorf("seek: %d, %v", at, errno)
	}
	if n, errno := file.Write([]byte("xyz!")); n != 4 || errno != 0 {
		t.Errorf("write: %d, %v", n, errno)
	}
	if n, errno := file.Pwrite([]byte("ab"), 0); n != 2 || errno != 0 {
		t.Errorf("pwrite: %d, %v", n, errno)
	}
	works(t, file.Datasync())
	if got, _ := read(f, "a"); got != "ab23456xyz!" {
		t.Errorf("it holds %q", got)
	}
	works(t, file.Truncate(3))
	works(t, file.Truncate(5))
	if got, _ := read(f, "a"); got != "ab2\x00\x00" {
		t.Errorf("truncated it holds %q", got)
	}
	for name, errno := range map[string]sys.Errno{
		"seek before the start": func() sys.Errno {
			_, errno := file.Seek(-1, io.SeekStart)
			return errno
		}(),
		"seek from nowhere": func() sys.Errno {
			_, errno := file.Seek(0, 3)
			return errno
		}(),
		"pread before the start": func() sys.Errno {
			_, errno := file.Pread(buf, -1)
			return errno
		}(),
		"pwrite there": func() sys.Errno {
			_, errno := file.Pwrite(buf, -1)
			return errno
		}(),
		"a negative size": file.Truncate(-1),
	} {
		if errno != sys.EINVAL {
			t.Errorf("%s: %v, want %v", name, errno, sys.EINVAL)
		}
	}
}

// Two files in append mode do not overwrite each other, and Pwrite uses its offset.
func TestAppend(t *testing.T) {
	f, _ := tree(t, Config{Writable: true}, map[string]string{"in/log": "0"})
	a, b := open(t, f, "log", sys.O_WRONLY|sys.O_APPEND), open(t, f, "log", sys.O_RDWR)
	works(t, b.SetAppend(true))
	for i, file := range []sys.File{a, b, a, b} {
		if _, errno := file.Write([]byte{byte('1' + i)}); errno != 0 || !file.IsAppend() {
			t.Errorf("%v, %v", errno, file.IsAppend())
		}
	}
	if _, errno := a.Pwrite([]byte("x"), 1); errno != 0 {
		t.Error(errno)
	}
	if _, errno := a.Write([]byte("5")); errno != 0 {
		t.Error(errno)
	}
	works(t, b.SetAppend(false))
	if _, errno := b.Seek(0, io.SeekStart); errno != 0 {
		t.Error(errno)
	}
	if _, errno := b.Write([]byte("y")); errno != 0 {
		t.Error(errno)
	}
	if got, _ := read(f, "log"); got != "yx2345" {
		t.Errorf("it holds %q", got)
	}
}

func TestReaddir(t *testing.T) {
	f, _ := tree(t, Config{Writable: true}, map[string]string{"in/a": "A", "in/d/b": "B", "in/link": "-> a", "in/c": ""})
	dir := open(t, f, ".", sys.O_RDONLY)
	list := func(n int) (names []string) {
		for {
			entries, errno := dir.Readdir(n)
			works(t, errno)
			for _, e := range entries {
				info, errno := f.Lstat(e.Name)
				works(t, errno)
				if e.Type != info.Mode.Type() || e.Ino != info.Ino || e.Ino == 0 {
					t.Errorf("%v, want %v", &e, info)
				}
				names = append(names, e.Name)
			}
			if n <= 0 || len(entries) < n {
				slices.Sort(names)
				return names
			}
		}
	}
	for _, n := range []int{-1, 1, 3, 100} {
		if got := list(n); !slices.Equal(got, []string{"a", "c", "d", "link"}) {
			t.Errorf("%d at a time: %q", n, got)
		}
		if _, errno := dir.Seek(0, io.SeekStart); errno != 0 {
			t.Error(errno)
		}
	}
	works(t, write(f, "new", ""))
	if got := list(-1); !slices.Contains(got, "new") {
		t.Errorf("rewound it has %q", got)
	}
	buf := make([]byte, 1)
	for name, errno := range map[string]sys.Errno{
		"read": func() sys.Errno {
			_, errno := dir.Read(buf)
			return errno
		}(),
		"pread": func() sys.Errno {
			_, errno := dir.Pread(buf, 0)
			return errno
		}(),
		"write": func() sys.Errno {
			_, errno := dir.Write(buf)
			return errno
		}(),
		"pwrite": func() sys.Errno {
			_, errno := dir.Pwrite(buf, 0)
			return errno
		}(),
		"truncate": dir.Truncate(0),
		"open": func() sys.Errno {
			_, errno := f.OpenFile("d", sys.O_RDWR, 0)
			return errno
		}(),
	} {
		if errno != sys.EISDIR {
			t.Errorf("%s: %v, want %v", name, errno, sys.EISDIR)
		}
	}
	if _, errno := open(t, f, "a", sys.O_RDONLY).Readdir(1); errno != sys.EBADF {
		t.Errorf("a file lists %v", errno)
	}
}

func TestStat(t *testing.T) {
	f, _ := tree(t, Config{Writable: true}, map[string]string{"in/a": "12345", "in/d": "/", "in/link": "-> a"})
	works(t, f.Link("a", "b"))
	file := open(t, f, "a", sys.O_RDWR)
	got, errno := file.Stat()
	works(t, errno)
	other, errno := f.Stat("link")
	works(t, errno)
	dev, _ := file.Dev()
	ino, _ := file.Ino()
	if got != other || got.Size != 5 || got.Nlink != 2 || !got.Mode.IsRegular() || got.Dev != dev || got.Ino != ino || ino == 0 || dev == 0 {
		t.Errorf("%+v, by path %+v, by name %d, %d", got, other, dev, ino)
	}
	if link, errno := f.Lstat("link"); errno != 0 || link.Mode.Type() != fs.ModeSymlink || link.Size != 1 {
		t.Errorf("the link is %+v, %v", link, errno)
	}
	if dir, errno := f.Stat("d"); errno != 0 || !dir.Mode.IsDir() {
		t.Errorf("the directory is %+v, %v", dir, errno)
	}

	const first, second, third = 1_111_111_111_222_333_444, 1_222_222_222_333_444_555, -1
	for _, c := range []struct {
		name       string
		set        func(atim, mtim int64) sys.Errno
		atim, mtim int64
		want       [2]int64
	}{
		{"both by file", file.Utimens, first, second, [2]int64{first, second}},
		{"mtim by file", file.Utimens, sys.UTIME_OMIT, third, [2]int64{first, third}},
		{"atim by path", func(a, m int64) sys.Errno { return f.Utimens("link", a, m) }, 0, sys.UTIME_OMIT, [2]int64{0, third}},
		{"none by file", file.Utimens, sys.UTIME_OMIT, sys.UTIME_OMIT, [2]int64{0, third}},
	} {
		errno := c.set(c.atim, c.mtim)
		if got, _ := file.Stat(); errno != 0 || got.Atim != c.want[0] || got.Mtim != c.want[1] {
			t.Errorf("%s: %v, %+v, want %v", c.name, errno, got, c.want)
		}
	}
}

func TestClosed(t *testing.T) {
	f, _ := tree(t, Config{Writable: true}, map[string]string{"in/a": "A"})
	file, errno := f.OpenFile("a", sys.O_RDWR|sys.O_APPEND, 0)
	works(t, errno)
	works(t, file.Close())
	buf := bytes.Repeat([]byte("x"), 3)
	for name, errno := range map[string]sys.Errno{
		"read": func() sys.Errno {
			_, errno := file.Read(buf)
			return errno
		}(),
		"pread": func() sys.Errno {
			_, errno := file.Pread(buf, 0)
			return errno
		}(),
		"write": func() sys.Errno {
			_, errno := file.Write(buf)
			return errno
		}(),
		"pwrite": func() sys.Errno {
			_, errno := file.Pwrite(buf, 0)
			return errno
		}(),
		"seek": func() sys.Errno {
			_, errno := file.Seek(0, 0)
			return errno
		}(),
		"stat": func() sys.Errno {
			_, errno := file.Stat()
			return errno
		}(),
		"truncate": file.Truncate(0), "sync": file.Sync(), "times": file.Utimens(1, 1),
	} {
		if errno != sys.EBADF {
			t.Errorf("%s: %v, want %v", name, errno, sys.EBADF)
		}
	}
}
