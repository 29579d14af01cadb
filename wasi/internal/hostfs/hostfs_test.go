package hostfs

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero/experimental/sys"

	"github.com/manykv/manykv/internal/testkit"
)

var (
	_ sys.FS   = (*FS)(nil)
	_ sys.File = (*File)(nil)
)

// works fails the test if errno is an error.
func works(t *testing.T, errno sys.Errno) {
	t.Helper()
	if errno != 0 {
		t.Fatal(errno)
	}
}

// tree creates files by path, links ("-> TARGET") and directories ("/"), and opens the directory "in" among them.
func tree(t *testing.T, cfg Config, files map[string]string) (*FS, string) {
	t.Helper()
	top := t.TempDir()
	for name, text := range files {
		file := filepath.Join(top, name)
		testkit.Must(t, os.MkdirAll(filepath.Dir(file), 0o755))
		if target, isLink := strings.CutPrefix(text, "-> "); isLink {
			testkit.Must(t, os.Symlink(strings.ReplaceAll(target, "TOP", top), file))
		} else if text == "/" {
			testkit.Must(t, os.MkdirAll(file, 0o755))
		} else {
			testkit.Must(t, os.WriteFile(file, []byte(text), 0o644))
		}
	}
	f, err := Open(filepath.Join(top, "in"), cfg)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, f.Close()) })
	return f, top
}

// read returns a file's text.
func read(f *FS, name string) (string, sys.Errno) {
	file, errno := f.OpenFile(name, sys.O_RDONLY, 0)
	if errno != 0 {
		return "", errno
	}
	defer file.Close()
	buf := make([]byte, 100)
	n, errno := file.Read(buf)
	return string(buf[:n]), errno
}

// write creates a file with a text.
func write(f *FS, name, text string) sys.Errno {
	file, errno := f.OpenFile(name, sys.O_WRONLY|sys.O_CREAT|sys.O_TRUNC, 0o600)
	if errno != 0 {
		return errno
	}
	_, errno = file.Write([]byte(text))
	if errno != 0 {
		return errno
	}
	return file.Close()
}

func TestPaths(t *testing.T) {
	f, _ := tree(t, Config{}, map[string]string{
		"in/a": "A", "in/d/b": "B", "in/d/e/c": "C", "in/link": "-> d/b", "in/dir": "-> d", "in/d/up": "-> ../a",
		"in/twice": "-> dir/up", "in/loop": "-> loop", "in/gone": "-> nothing", "in/ключ 键": "name",
	})
	for _, c := range []struct {
		path, want string
		errno      sys.Errno
	}{
		{"a", "A", 0}, {"/a", "A", 0}, {"./a", "A", 0}, {"//d//b", "B", 0}, {"d/../a", "A", 0}, {"d/e/../../a", "A", 0},
		{"link", "B", 0}, {"dir/b", "B", 0}, {"d/up", "A", 0}, {"twice", "A", 0}, {"dir/e/../b", "B", 0}, {"ключ 键", "name", 0},
		{"nothing", "", sys.ENOENT}, {"gone", "", sys.ENOENT}, {"a/b", "", sys.ENOTDIR}, {"a/", "", sys.ENOTDIR},
		{"loop", "", sys.ELOOP}, {"loop/a", "", sys.ELOOP}, {"", "", sys.EISDIR}, {"d/", "", sys.EISDIR}, {"a\x00", "", sys.EINVAL},
		{strings.Repeat("a", 300), "", sys.ENAMETOOLONG},
	} {
		if got, errno := read(f, c.path); got != c.want || errno != c.errno {
			t.Errorf("%q: %q, %v; want %q, %v", c.path, got, errno, c.want, c.errno)
		}
	}
	if _, errno := f.OpenFile("link", sys.O_NOFOLLOW, 0); errno != sys.ELOOP {
		t.Errorf("a link that must not be followed: %v", errno)
	}
	if _, errno := f.OpenFile("a", sys.O_DIRECTORY, 0); errno != sys.ENOTDIR {
		t.Errorf("a file as a directory: %v", errno)
	}
}

// Every method refuses paths that lead outside the directory.
func TestEscapes(t *testing.T) {
	f, top := tree(t, Config{Writable: true}, map[string]string{
		"secret": "S", "out/secret": "S", "in/a": "A", "in/d/b": "B",
		"in/up": "-> ..", "in/far": "-> ../out", "in/absolute": "-> TOP/out", "in/inside": "-> TOP/in", "in/root": "-> /",
		"in/again": "-> far", "in/d/high": "-> ../../out", "in/both": "-> d/../../out",
	})
	for _, dir := range []string{"..", "../out", "d/../..", "d/../../in/../out", "/../out", "up", "up/out", "far", "absolute", "inside", "root", "again", "d/high", "both"} {
		name := dir + "/secret"
		for method, errno := range map[string]sys.Errno{
			"read": func() sys.Errno {
				_, errno := read(f, name)
				return errno
			}(),
			"write":  write(f, name, "changed"),
			"create": write(f, dir+"/new", "new"),
			"stat": func() sys.Errno {
				_, errno := f.Stat(name)
				return errno
			}(),
			"lstat": func() sys.Errno {
				_, errno := f.Lstat(name)
				return errno
			}(),
			"readlink": func() sys.Errno {
				_, errno := f.Readlink(name)
				return errno
			}(),
			"list": func() sys.Errno {
				_, errno := f.OpenFile(dir, sys.O_DIRECTORY, 0)
				return errno
			}(),
			"mkdir":    f.Mkdir(dir+"/new", 0o700),
			"rename":   f.Rename(name, "stolen"),
			"move":     f.Rename("a", dir+"/a"),
			"link":     f.Link(name, "stolen"),
			"link out": f.Link("a", dir+"/a"),
			"symlink":  f.Symlink("a", dir+"/a"),
			"unlink":   f.Unlink(name),
			"rmdir":    f.Rmdir(dir + "/out"),
			"times":    f.Utimens(name, 1, 1),
		} {
			if errno != sys.EPERM {
				t.Errorf("%s of %s: %v, want %v", method, dir, errno, sys.EPERM)
			}
		}
	}
	left, err := os.ReadDir(top)
	testkit.Must(t, err)
	inOut, err := os.ReadDir(filepath.Join(top, "out"))
	testkit.Must(t, err)
	secret, err := os.ReadFile(filepath.Join(top, "out", "secret"))
	if len(left) != 3 || len(inOut) != 1 || string(secret) != "S" || err != nil {
		t.Errorf("outside are %v, %v, %q, %v", left, inOut, secret, err)
	}
}

// Another process continuously replaces a directory with a link to the outside, and restores it.
func TestReplacedDirectory(t *testing.T) {
	f, top := tree(t, Config{Writable: true}, map[string]string{"out/a": "S", "in/d/a": "A", "in/link": "-> ../out"})
	in := func(name string) string { return filepath.Join(top, "in", name) }
	stop, stopped := make(chan struct{}), make(chan error)
	go func() {
		for {
			for _, move := range [][2]string{{"d", "away"}, {"link", "d"}, {"d", "link"}, {"away", "d"}} {
				if err := os.Rename(in(move[0]), in(move[1])); err != nil {
					stopped <- err
					return
				}
			}
			select {
			case <-stop:
				stopped <- nil
				return
			default:
			}
		}
	}()
	reads := map[string]int{}
	// The other may be paused for long while the directory is away.
	for n, until := 0, time.Now().Add(time.Minute); n < 5_000 || reads["A"] == 0 && time.Now().Before(until); n++ {
		text, errno := read(f, "d/a")
		reads[text]++
		if errno != 0 && errno != sys.ENOENT && errno != sys.EPERM && errno != sys.ENOTDIR {
			t.Errorf("read: %v", errno)
		}
		_ = write(f, "d/new", "new")
		_ = f.Rename("d/new", "d/b")
	}
	close(stop)
	testkit.Must(t, <-stopped)
	if reads["A"] == 0 || reads["S"] > 0 {
		t.Errorf("it read %v, want only what is inside", reads)
	}
	if outside, err := os.ReadDir(filepath.Join(top, "out")); len(outside) != 1 || err != nil {
		t.Errorf("outside are %v, %v", outside, err)
	}
}

func TestReadOnly(t *testing.T) {
	f, top := tree(t, Config{}, map[string]string{"in/a": "A", "in/d": "/"})
	file, errno := f.OpenFile("a", sys.O_RDONLY, 0)
	works(t, errno)
	defer file.Close()
	for method, errno := range map[string]sys.Errno{
		"write": func() sys.Errno {
			_, errno := file.Write([]byte("B"))
			return errno
		}(),
		"pwrite": func() sys.Errno {
			_, errno := file.Pwrite([]byte("B"), 0)
			return errno
		}(),
		"truncate":   file.Truncate(0),
		"file times": file.Utimens(1, 1),
		"open": func() sys.Errno {
			_, errno := f.OpenFile("a", sys.O_RDWR, 0)
			return errno
		}(),
		"open to cut": func() sys.Errno {
			_, errno := f.OpenFile("a", sys.O_TRUNC, 0)
			return errno
		}(),
		"create":  write(f, "new", "new"),
		"mkdir":   f.Mkdir("new", 0o700),
		"rename":  f.Rename("a", "b"),
		"link":    f.Link("a", "b"),
		"symlink": f.Symlink("a", "b"),
		"unlink":  f.Unlink("a"),
		"rmdir":   f.Rmdir("d"),
		"times":   f.Utimens("a", 1, 1),
	} {
		if errno != sys.EROFS {
			t.Errorf("%s: %v, want %v", method, errno, sys.EROFS)
		}
	}
	works(t, file.Sync())
	info, err := os.Stat(filepath.Join(top, "in", "a"))
	if entries, _ := os.ReadDir(filepath.Join(top, "in")); err != nil || len(entries) != 2 || info.Size() != 1 || info.ModTime().Unix() == 0 {
		t.Errorf("it changed: %v, %v, %v", entries, info, err)
	}
}

func TestChanges(t *testing.T) {
	f, _ := tree(t, Config{Writable: true}, map[string]string{
		"in/a": "A", "in/b": "B", "in/d/c": "C", "in/empty": "/", "in/also": "/", "in/link": "-> d", "in/absolute": "-> /somewhere",
	})
	for _, c := range []struct {
		name  string
		errno sys.Errno
		want  sys.Errno
	}{
		{"unlink a directory", f.Unlink("d"), sys.EISDIR},
		{"unlink with a slash", f.Unlink("a/"), sys.ENOTDIR},
		{"rmdir of a file", f.Rmdir("a"), sys.ENOTDIR},
		{"rmdir of a link", f.Rmdir("link"), sys.ENOTDIR},
		{"rmdir of a full one", f.Rmdir("d"), sys.ENOTEMPTY},
		{"rmdir of nothing", f.Rmdir("nothing"), sys.ENOENT},
		{"mkdir over a file", f.Mkdir("a", 0o700), sys.EEXIST},
		{"mkdir without a parent", f.Mkdir("x/y", 0o700), sys.ENOENT},
		{"rename of nothing", f.Rename("nothing", "x"), sys.ENOENT},
		{"a file over a directory", f.Rename("a", "empty"), sys.EISDIR},
		{"a directory over a file", f.Rename("d", "a"), sys.ENOTDIR},
		{"a directory over a full one", f.Rename("empty", "d"), sys.ENOTEMPTY},
		{"a directory into itself", f.Rename("d", "d/e"), sys.EINVAL},
		{"a file with a slash", f.Rename("a/", "x"), sys.ENOTDIR},
		{"a file to a name with a slash", f.Rename("a", "x/"), sys.ENOTDIR},
		{"rename of the root", f.Rename(".", "x"), sys.EINVAL},
		{"a directory over an empty one", f.Rename("empty", "also"), 0},
		{"a directory with a slash", f.Rename("also/", "new/"), 0},
		{"a file over a file", f.Rename("a", "b"), 0},
		{"between directories", f.Rename("b", "d/a"), 0},
		{"link", f.Link("d/a", "new/a"), 0},
		{"link to what is there", f.Link("d/a", "new/a"), sys.EEXIST},
		{"link of a directory", f.Link("d", "e"), sys.EPERM},
		{"symlink", f.Symlink("../d/c", "new/c"), 0},
		{"absolute symlink", f.Symlink("/d/c", "new/d"), sys.EPERM},
		{"unlink of a link", f.Unlink("link"), 0},
	} {
		if c.errno != c.want {
			t.Errorf("%s: %v, want %v", c.name, c.errno, c.want)
		}
	}
	for _, name := range []string{"d", "d/a", "absolute"} {
		if _, errno := f.OpenFile(name, sys.O_CREAT|sys.O_EXCL|sys.O_NOFOLLOW|sys.O_WRONLY, 0o600); errno != sys.EEXIST {
			t.Errorf("%s as a new file: %v, want %v", name, errno, sys.EEXIST)
		}
	}
	for name, want := range map[string]string{"new/a": "A", "new/c": "C", "d/a": "A"} {
		if got, errno := read(f, name); got != want || errno != 0 {
			t.Errorf("%s: %q, %v; want %q", name, got, errno, want)
		}
	}
	if target, errno := f.Readlink("new/c"); target != "../d/c" || errno != 0 {
		t.Errorf("%q, %v", target, errno)
	}
	if target, errno := f.Readlink("absolute"); target != "" || errno != sys.EPERM {
		t.Errorf("it shows a path of the host: %q, %v", target, errno)
	}
	if _, errno := f.Readlink("d"); errno != sys.EINVAL {
		t.Errorf("readlink of a directory: %v", errno)
	}
}

// There is a limit for open files, and closing a file makes room.
func TestMaxOpen(t *testing.T) {
	f, _ := tree(t, Config{}, map[string]string{"in/a": "A"})
	var all []sys.File
	for range maxOpen {
		file, errno := f.OpenFile("a", 0, 0)
		works(t, errno)
		all = append(all, file)
	}
	if _, errno := f.OpenFile("a", 0, 0); errno != sys.EIO {
		t.Errorf("one more: %v, want %v", errno, sys.EIO)
	}
	for _, file := range all {
		works(t, file.Close())
		works(t, file.Close()) // a second Close has no effect on the count
	}
	if text, errno := read(f, "a"); text != "A" || errno != 0 || f.open != 0 {
		t.Errorf("%q, %v, %d are open", text, errno, f.open)
	}
}

func TestOpen(t *testing.T) {
	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o644))
	for name, want := range map[string]string{"file": "not a directory", "nothing": "no such file"} {
		if _, err := Open(filepath.Join(dir, name), Config{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", name, err, want)
		}
	}
}

// Reads and writes end with the guest's call.
func TestEnds(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	f, _ := tree(t, Config{Writable: true, Running: func() context.Context { return ctx }}, map[string]string{"in/a": "A"})
	file, errno := f.OpenFile("a", sys.O_RDWR, fs.FileMode(0))
	works(t, errno)
	defer file.Close()
	buf := make([]byte, pieceBytes+1)
	if n, errno := file.Write(buf); n != len(buf) || errno != 0 {
		t.Errorf("%d, %v", n, errno)
	}
	end()
	for name, do := range map[string]func([]byte) (int, sys.Errno){
		"read": file.Read, "write": file.Write,
		"pread":  func(b []byte) (int, sys.Errno) { return file.Pread(b, 0) },
		"pwrite": func(b []byte) (int, sys.Errno) { return file.Pwrite(b, 0) },
	} {
		if n, errno := do(buf); n != 0 || errno != sys.EINTR {
			t.Errorf("%s after the end: %d, %v", name, n, errno)
		}
	}
}
