package preview2

import (
	"io"
	"math"
	"unicode/utf8"

	"github.com/tetratelabs/wazero/experimental/sys"
)

// listing is a directory-entry-stream.
type listing struct {
	file    sys.File
	entries []sys.Dirent // read ahead for the guest
}

type directoryEntry struct {
	Type uint8
	Name string
}

// list reads the directory from its beginning.
func (d *descriptor) list() (*listing, error) {
	file, errno := d.fs.OpenFile(d.path, sys.O_DIRECTORY, 0)
	if errno != 0 {
		return nil, errno
	}
	return &listing{file: file}, nil
}

// Drop closes the directory.
func (l *listing) Drop() { _ = l.file.Close() }

const entriesAtOnce = 100

func (l *listing) next() (*directoryEntry, error) {
	if len(l.entries) == 0 {
		entries, errno := l.file.Readdir(entriesAtOnce)
		if errno != 0 || len(entries) == 0 {
			return nil, failed(errno)
		}
		l.entries = entries
	}
	e := l.entries[0]
	l.entries = l.entries[1:]
	if !utf8.ValidString(e.Name) {
		return nil, errNotUTF8
	}
	return &directoryEntry{fileTypes[e.Type.Type()], e.Name}, nil
}

// sharedFile is a file used by a descriptor and its streams. The last of them closes it.
type sharedFile struct {
	file  sys.File
	users int
}

func (f *sharedFile) isDir() bool {
	isDir, _ := f.file.IsDir()
	return isDir
}

func (f *sharedFile) share() *sharedFile {
	f.users++
	return f
}

// Drop ends one use.
func (f *sharedFile) Drop() {
	f.users--
	if f.users == 0 {
		_ = f.file.Close()
	}
}

// offset converts an offset to the type that files use.
func offset(n uint64) (int64, sys.Errno) {
	if n > math.MaxInt64 {
		return 0, sys.EINVAL
	}
	return int64(n), 0
}

// part is the result of read: bytes, and whether they reach the end of the file.
type part struct {
	Bytes []byte
	End   bool
}

func (d *descriptor) read(n, from uint64) (part, error) {
	off, errno := offset(from)
	if errno != 0 {
		return part{}, errno
	}
	buf := make([]byte, min(n, pieceBytes))
	got, errno := d.file.Pread(buf, off)
	return part{buf[:got], got < len(buf)}, failed(errno)
}

func (d *descriptor) write(b []byte, to uint64) (uint64, error) {
	off, errno := offset(to)
	if errno != 0 {
		return 0, errno
	}
	n, errno := d.file.Pwrite(b, off)
	return uint64(n), failed(errno)
}

func (d *descriptor) setSize(n uint64) error {
	size, errno := offset(n)
	if errno != 0 {
		return errno
	}
	return failed(d.file.Truncate(size))
}

// advise ignores the advice: the host's operating system knows better.
func (d *descriptor) advise() error {
	if d.isDir() {
		return sys.EBADF
	}
	return nil
}

// fileStream reads or writes a file, starting at an offset.
type fileStream struct {
	*sharedFile
	at    int64
	write func(b []byte, at int64) (int, sys.Errno)
}

// Read implements io.Reader.
func (s *fileStream) Read(p []byte) (int, error) {
	n, errno := s.file.Pread(p, s.at)
	s.at += int64(n)
	if errno == 0 && n == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	return n, failed(errno)
}

// Write implements io.Writer.
func (s *fileStream) Write(p []byte) (int, error) {
	n, errno := s.write(p, s.at)
	s.at += int64(n)
	return n, failed(errno)
}

// stream returns a stream that starts at an offset. The descriptor must have the flag.
func (d *descriptor) stream(from uint64, flag uint8) (*fileStream, error) {
	off, errno := offset(from)
	switch {
	case errno != 0:
		return nil, errno
	case d.isDir():
		return nil, sys.EISDIR
	case d.flags&flag == 0:
		return nil, sys.EBADF
	}
	return &fileStream{d.share(), off, d.file.Pwrite}, nil
}

func (d *descriptor) readStream(from uint64) (*input, error) {
	s, err := d.stream(from, flagRead)
	if err != nil {
		return nil, err
	}
	return &input{r: s, prompt: true}, nil
}

func (d *descriptor) writeStream(to uint64) (*output, error) {
	s, err := d.stream(to, flagWrite)
	if err != nil {
		return nil, err
	}
	return &output{w: s}, nil
}

func (d *descriptor) appendStream() (*output, error) {
	s, err := d.stream(0, flagWrite)
	if err != nil {
		return nil, err
	}
	s.write = func(b []byte, _ int64) (int, sys.Errno) { return s.file.Write(b) }
	return &output{w: s}, failed(s.file.SetAppend(true)) // Pwrite ignores append mode
}
