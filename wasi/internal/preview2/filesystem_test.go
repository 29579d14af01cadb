package preview2

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tetratelabs/wazero/experimental/sys"

	"github.com/manykv/manykv/wasi/internal/hostfs"
)

// Two cases of descriptor-type in wasi:filesystem/types.
const symbolicLink, regularFile = 5, 6

// Names for empty sets of flags.
const (
	noFollow     = 0 // path-flags
	openExisting = 0 // open-flags
	noAccess     = 0 // descriptor-flags
)

// mount returns the descriptor of a new directory with the files "a" and "d/b".
func mount(t testing.TB, writable bool) (*descriptor, string) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"a": "hello", "d/b": "B"} {
		if err := errors.Join(os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o755), os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	in, err := hostfs.Open(dir, hostfs.Config{Writable: writable})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close() })
	all, err := New(Config{Dirs: []Dir{{"/data", in}}}).directories()
	if err != nil || len(all) != 1 || all[0].Path != "/data" {
		t.Fatalf("%v, %v", all, err)
	}
	t.Cleanup(all[0].Directory.Drop)
	return all[0].Directory, dir
}

// opened fails the test if a file cannot be opened.
func opened(t *testing.T, d *descriptor, name string, how, flags uint8) *descriptor {
	t.Helper()
	f, err := d.openAt(noFollow, name, how, flags)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	t.Cleanup(f.Drop)
	return f
}

// The error-codes are the same as wasmtime's, by their names in the declaration.
func TestFileErrors(t *testing.T) {
	d, _ := mount(t, true)
	sub, file := opened(t, d, "d", openDirectory, flagMutate), opened(t, d, "a", openExisting, flagRead)
	other, _ := mount(t, true)

	for _, c := range []struct {
		name string
		err  error
		want string
	}{
		{"open nothing", second(d.openAt(noFollow, "", openExisting, flagRead)), "no-entry"},
		{"open /", second(d.openAt(noFollow, "/", openExisting, flagRead)), "not-permitted"},
		{"open the parent", second(d.openAt(noFollow, "..", openExisting, flagRead)), "not-permitted"},
		{"leave a directory", second(sub.openAt(noFollow, "../a", openExisting, flagRead)), "not-permitted"},
		{"leave it later", sub.removeDirectory("x/../../d"), "not-permitted"},
		{"open below a file", second(file.openAt(noFollow, "x", openExisting, flagRead)), "not-directory"},
		{"create a directory by opening", second(d.openAt(noFollow, "x", openCreate|openDirectory, noAccess)), "invalid"},
		{"create what is there", second(d.openAt(noFollow, "a", openCreate|openExclusive, noAccess)), "exist"},
		{"write a directory", second(d.openAt(noFollow, "d", openExisting, flagWrite)), "is-directory"},
		{"stream a directory", second(d.readStream(0)), "is-directory"},
		{"write a file that is read", second(file.writeStream(0)), "bad-descriptor"},
		{"append to it", second(file.appendStream()), "bad-descriptor"},
		{"an offset below 0", second(file.read(1, 1<<63)), "invalid"},
		{"a stream from there", second(file.readStream(1 << 63)), "invalid"},
		{"a size below 0", file.setSize(1 << 63), "invalid"},
		{"advise a directory", d.advise(), "bad-descriptor"},
		{"mkdir of itself", d.createDirectory("."), "exist"},
		{"rmdir of itself", d.removeDirectory("."), "invalid"},
		{"rmdir of a full one", d.removeDirectory("d"), "not-empty"},
		{"unlink a directory", d.unlink("d"), "is-directory"},
		{"rename itself", d.rename(".", d, "x"), "invalid"},
		{"rename to another directory", d.rename("a", other, "a"), "cross-device"},
		{"link the target of a link", d.link(followLinks, "a", d, "x"), "invalid"},
		{"link a directory", d.link(0, "d", d, "x"), "not-permitted"},
		{"an absolute link", d.symlink("/x", "x"), "not-permitted"},
		{"read a link that is none", second(d.readlink("a")), "invalid"},
		{"a late time", d.setTimesAt(0, "a", newTimestamp{}, newTimestamp{2, datetime{Seconds: 1 << 40}}), "invalid"},
	} {
		if got := codeName(t, c.err); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
	d, _ = mount(t, false)
	for name, err := range map[string]error{
		"create": second(d.openAt(noFollow, "x", openCreate, noAccess)), "write": second(d.openAt(noFollow, "a", openExisting, flagWrite)), "mkdir": d.createDirectory("x"),
		"unlink": d.unlink("a"), "times": d.setTimes(newTimestamp{Case: 1}, newTimestamp{Case: 1}),
	} {
		if got := codeName(t, err); got != "read-only" {
			t.Errorf("%s in a directory that is read: %s", name, got)
		}
	}
}

func second[T any](_ T, err error) error { return err }

// codeName returns the name of an error's error-code.
func codeName(t *testing.T, err error) string {
	t.Helper()
	if err == nil {
		return "no error"
	}
	all, failed := declared()
	if failed != nil {
		t.Fatal(failed)
	}
	code := all.Functions["wasi:filesystem/types"]["[method]descriptor.sync"].Result.Fields[1].Type
	return code.Fields[fileFailure(err).(uint8)].Name
}

// get-flags returns what a descriptor may be used for.
func TestDescriptorFlags(t *testing.T) {
	d, _ := mount(t, true)
	for _, c := range []struct {
		name             string
		how, flags, want uint8
	}{
		{"a", 0, 0, flagRead},
		{"a", 0, flagWrite, flagWrite},
		{"a", openExclusive, 0, flagRead}, // only has a meaning with create
		{"a", openTruncate, flagRead, flagRead | flagWrite},
		{"new", openCreate | openExclusive, 0, flagRead | flagWrite},
		{"new", openCreate, flagWrite | flagDataSync, flagWrite | flagDataSync},
		{"d", openDirectory, flagRead | flagMutate, flagRead | flagMutate},
	} {
		if got := opened(t, d, c.name, c.how, c.flags).flags; got != c.want {
			t.Errorf("%s opened with %b, %b: %b, want %b", c.name, c.how, c.flags, got, c.want)
		}
	}
	if d.flags != flagRead|flagMutate {
		t.Errorf("the directory has %b", d.flags)
	}
}

// A file's streams remain usable after its descriptor is dropped, and see each other's changes.
func TestFileStreams(t *testing.T) {
	d, dir := mount(t, true)
	f, err := d.openAt(noFollow, "a", openExisting, flagRead|flagWrite)
	if err != nil {
		t.Fatal(err)
	}
	in, err := f.readStream(1)
	out, outErr := f.writeStream(3)
	end, endErr := f.appendStream()
	if err := errors.Join(err, outErr, endErr); err != nil {
		t.Fatal(err)
	}
	f.Drop()
	read := func(n uint64, want string) {
		t.Helper()
		if b, err := in.blockingRead(n); string(b) != want || err != nil {
			t.Errorf("read %q, %v; want %q", b, err, want)
		}
	}
	read(1, "e")
	err = errors.Join(end.write([]byte("!")), out.write([]byte("L")), end.write([]byte("!")), out.write([]byte("O")))
	if err != nil {
		t.Error(err)
	}
	read(100, "lLO!!")
	if b, err := in.read(1); len(b) > 0 || !errors.Is(err, io.EOF) {
		t.Errorf("at the end: %q, %v", b, err)
	}
	in.Drop()
	out.Drop()
	if err := end.write([]byte("?")); err != nil {
		t.Errorf("the last stream: %v", err)
	}
	end.Drop()
	if err := end.write([]byte("?")); !errors.Is(err, sys.EBADF) || *fileErrorCode(&ioError{err}) != 3 {
		t.Errorf("a dropped file: %v", err)
	}
	if b, err := os.ReadFile(filepath.Join(dir, "a")); string(b) != "helLO!!?" || err != nil {
		t.Errorf("the file has %q, %v", b, err)
	}
}

func TestFiles(t *testing.T) {
	d, dir := mount(t, true)
	f := opened(t, d, "a", openExisting, flagRead|flagWrite)
	if n, err := f.write([]byte("J"), 0); n != 1 || err != nil {
		t.Errorf("%d, %v", n, err)
	}
	for _, c := range []struct {
		n, from uint64
		want    string
		end     bool
	}{{2, 0, "Je", false}, {5, 0, "Jello", false}, {6, 0, "Jello", true}, {1 << 40, 4, "o", true}, {1, 9, "", true}, {0, 9, "", false}} {
		if got, err := f.read(c.n, c.from); string(got.Bytes) != c.want || got.End != c.end || err != nil {
			t.Errorf("%d bytes from %d: %q, %v, %v; want %q, %v", c.n, c.from, got.Bytes, got.End, err, c.want, c.end)
		}
	}
	day := newTimestamp{2, datetime{Seconds: 86400, Nanoseconds: 7}}
	if err := errors.Join(d.link(0, "a", d, "d/c"), d.symlink("../a", "d/link"), f.setTimes(day, day), d.setTimesAt(0, "d/link", newTimestamp{}, day)); err != nil {
		t.Fatal(err)
	}
	st, err := f.stat()
	if err != nil || st.Type != regularFile || st.Links != 2 || st.Size != 5 || *st.Modified != day.Value || *st.Accessed != day.Value {
		t.Errorf("%+v, %v", st, err)
	}
	link, err := d.statAt(0, "d/link")
	if target, _ := d.statAt(followLinks, "d/link"); err != nil || link.Type != symbolicLink || *link.Modified != day.Value || target.Size != 5 {
		t.Errorf("%+v of %+v, %v", link, target, err)
	}
	c := opened(t, d, "d/c", openExisting, noAccess)
	mine, _ := f.hash()
	others, _ := d.hashAt(followLinks, "d/link")
	if dirs, _ := d.hash(); !f.same(c) || f.same(d) || mine != others || mine == dirs {
		t.Errorf("is it the same file: %v, %v; hashes %v, %v, %v", f.same(c), f.same(d), mine, others, dirs)
	}
	if err := os.WriteFile(filepath.Join(dir, "d", "\xff"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	l, err := opened(t, d, "d", openExisting, noAccess).list()
	if err != nil {
		t.Fatal(err)
	}
	defer l.Drop()
	var names []string
	for {
		e, err := l.next()
		if err != nil {
			names = append(names, codeName(t, err))
			continue
		}
		if e == nil {
			break
		}
		names = append(names, e.Name)
	}
	slices.Sort(names)
	if got := strings.Join(names, " "); got != "b c illegal-byte-sequence link" {
		t.Errorf("the directory has %s", got)
	}
}

// Results are written to the guest's memory as the canonical ABI specifies.
func TestFileLayout(t *testing.T) {
	w := newWorld(t, time.Minute)
	const result, name = 0x100, 0x200 // addresses
	const nameBytes, offset = 3, 4
	w.memory.WriteString(name, "new")
	call := func(function string, args ...uint64) {
		t.Helper()
		iface := "wasi:filesystem/types@0.2.0"
		if function == "get-directories" {
			iface = "wasi:filesystem/preopens@0.2.0"
		}
		w.memory.Write(result, make([]byte, 0x80))
		if err := w.call(Find(iface, function), args...); err != nil {
			t.Fatalf("%s: %v", function, err)
		}
	}
	word := func(at uint32) uint64 {
		n, _ := w.memory.ReadUint32Le(at)
		return uint64(n)
	}
	is := func(what string, got, want uint64) {
		t.Helper()
		if got != want {
			t.Errorf("%s is %d, want %d", what, got, want)
		}
	}

	call("get-directories", result)
	is("the number of directories", word(result+4), 1)
	first := uint32(word(result))
	dir := word(first)
	path := uint32(word(first + 4))
	length := uint32(word(first + 8))
	if b, _ := w.memory.Read(path, length); string(b) != "/" {
		t.Errorf("the directory is %q", b)
	}
	call("[method]descriptor.open-at", dir, noFollow, name, nameBytes, openExisting, uint64(flagWrite), result)
	is("a missing file's result", word(result), 1)
	is("its error-code", word(result+4), 20)
	call("[method]descriptor.open-at", dir, noFollow, name, nameBytes, uint64(openCreate), uint64(flagWrite), result)
	is("a new file's result", word(result), 0)
	file := word(result + 4)
	call("[method]descriptor.write", file, name, nameBytes, offset, result)
	is("the bytes written", word(result+8), 3)
	call("[method]descriptor.stat", file, result)
	is("the type", word(result+8), regularFile)
	is("the links", word(result+16), 1)
	is("the size", word(result+24), 7)
	for i := range uint32(3) { // option<datetime>
		is("that there is a time", word(result+32+24*i), 1)
		if s := time.Unix(int64(word(result+40+24*i)), 0); time.Since(s).Abs() > time.Hour {
			t.Errorf("time %d is %v", i, s)
		}
	}
}
