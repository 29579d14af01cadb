package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/cmd/internal/backup/s3"
)

// Place is where backups are stored: a file, or a directory in which each backup is named after its
// time. Both may be in an S3 bucket.
type Place struct {
	storage storage
	name    string // file name; "" for a directory
	text    string // as given by the user

	recipients []age.Recipient // what is written is encrypted to these; see encrypt.go
	identities []age.Identity
}

// storage is a directory, or the S3 objects with a common prefix. Names contain no slashes.
type storage interface {
	create(ctx context.Context, name string) (target, error)
	open(ctx context.Context, name string) (*stored, error)
	list(ctx context.Context, prefix string) ([]string, error) // may also return names without the prefix
	remove(ctx context.Context, name string) error
	close()
}

// target is a backup that is being written. It exists only once Commit has returned.
type target interface {
	io.Writer
	Commit(ctx context.Context) error
	Abort()
}

// OpenPlace returns the place that a user has named: s3://BUCKET/NAME or a path. A path is a
// directory if it exists as one or ends with a slash. OpenPlace does not send or create anything
// yet.
func OpenPlace(ctx context.Context, text string) (*Place, error) {
	if rest, ok := strings.CutPrefix(text, "s3://"); ok {
		bucket, object, _ := strings.Cut(rest, "/")
		if bucket == "" {
			return nil, fmt.Errorf("%q, want s3://BUCKET/NAME or s3://BUCKET/DIRECTORY/", text)
		}
		cfg, err := s3.FromEnvironment(ctx, bucket)
		if err != nil {
			return nil, err
		}
		b, err := s3.Open(cfg)
		if err != nil {
			return nil, err
		}
		dir, name := path.Split(object)
		return &Place{storage: objects{b, dir}, name: name, text: text}, nil
	}
	switch {
	case text == "-":
		return nil, errors.New("\"-\", want a path or s3://BUCKET/NAME: a stream cannot show whether a backup is complete")
	case text == "" || strings.Contains(text, "://"):
		return nil, fmt.Errorf("%q, want a path or s3://BUCKET/NAME", text)
	}
	text = filepath.ToSlash(text) // Windows has two separators
	if info, err := os.Stat(text); err == nil && info.IsDir() || strings.HasSuffix(text, "/") {
		return &Place{storage: folder(text), text: text}, nil
	}
	return &Place{storage: folder(filepath.Dir(text)), name: filepath.Base(text), text: text}, nil
}

// Close closes idle connections.
func (p *Place) Close() { p.storage.close() }

// File returns the backup with a path that this place has returned.
func (p *Place) File(filePath string) *Place {
	file := *p
	file.name, file.text = cmp.Or(p.name, path.Base(filePath)), filePath
	return &file
}

// IsDir reports whether backups are named after their time.
func (p *Place) IsDir() bool { return p.name == "" }

const (
	namePrefix = "manykv-"
	// nameLayout produces names that sort by time.
	nameLayout = namePrefix + "20060102T150405Z.backup"
)

// namePattern matches the names that this package generates, and none of the other files in a directory.
var namePattern = regexp.MustCompile(`^` + namePrefix + `\d{8}T\d{6}Z\.backup$`)

// path returns the name by which a user refers to a backup in the place.
func (p *Place) path(name string) string {
	if p.IsDir() {
		return strings.TrimSuffix(p.text, "/") + "/" + name
	}
	return p.text
}

// Write stores the backup of a cluster that the function write produces. The backup exists only if write returns
// no error. Write returns its path.
func (p *Place) Write(ctx context.Context, cluster uint64, write func(io.Writer) error) (string, error) {
	name := p.name
	if p.IsDir() {
		name = time.Now().UTC().Format(nameLayout)
		if err := p.makeDir(); err != nil {
			return "", err
		}
	}
	if err := p.write(ctx, name, &Manifest{Cluster: formatCluster(cluster)}, write); err != nil {
		return "", err
	}
	return p.path(name), nil
}

func (p *Place) makeDir() error {
	if dir, ok := p.storage.(folder); ok {
		return os.MkdirAll(string(dir), 0o700)
	}
	return nil
}

// write stores a file. If it is encrypted, the cluster and chain of public stay readable.
func (p *Place) write(ctx context.Context, name string, public *Manifest, write func(io.Writer) error) error {
	file, err := p.storage.create(ctx, name)
	if err != nil {
		return err
	}
	to := file
	if len(p.recipients) > 0 {
		to, err = p.encrypt(file, public)
	}
	if err == nil {
		err = write(to)
	}
	if err == nil {
		err = to.Commit(ctx)
	}
	if err != nil {
		file.Abort()
	}
	return err
}

// ErrNone means that a directory has no backups.
var ErrNone = errors.New("there is no backup")

// Open opens the backup or, in a directory, the newest one of any cluster; a restore calls
// Config.Select first. The caller must call done after use.
func (p *Place) Open(ctx context.Context) (r *Reader, path string, done func(), err error) {
	name := p.name
	if p.IsDir() {
		names, err := p.backups(ctx)
		if err != nil {
			return nil, "", nil, err
		}
		if len(names) == 0 {
			return nil, "", nil, fmt.Errorf("%w in %s", ErrNone, p.text)
		}
		name = names[len(names)-1]
	}
	if r, err = p.open(ctx, name); err != nil {
		return nil, "", nil, err
	}
	return r, p.path(name), r.Close, nil
}

func (p *Place) open(ctx context.Context, name string) (*Reader, error) {
	s, isEncrypted, err := p.openStored(ctx, name)
	if err != nil {
		return nil, err
	}
	return p.read(ctx, name, s, isEncrypted)
}

// openStored opens a file without decrypting it.
func (p *Place) openStored(ctx context.Context, name string) (s *stored, isEncrypted bool, err error) {
	s, err = p.storage.open(ctx, name)
	if err == nil && s.size > 0 && s.size <= smallBytes {
		s, err = s.inMemory(ctx)
	}
	if err != nil || s.size < int64(len(ageMagic)) {
		return s, false, err
	}
	head, err := s.readAt(ctx, 0, len(ageMagic))
	if err != nil {
		s.close()
	}
	return s, string(head) == ageMagic, err
}

// read returns the Reader of an open file, or closes the file.
func (p *Place) read(ctx context.Context, name string, s *stored, isEncrypted bool) (r *Reader, err error) {
	plain := s
	if isEncrypted {
		plain, err = p.decrypt(ctx, s)
	}
	if err == nil {
		r, err = newReader(ctx, plain)
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("%s: %w", p.path(name), err)
	}
	return r, nil
}

// peek returns a file's manifest. Of an encrypted file, it returns only the cluster and the chain.
func (p *Place) peek(ctx context.Context, name string) (*Manifest, error) {
	s, isEncrypted, err := p.openStored(ctx, name)
	if err != nil {
		return nil, err
	}
	if isEncrypted {
		defer s.close()
		m, err := readPublicPart(ctx, s)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.path(name), err)
		}
		return m, nil
	}
	r, err := p.read(ctx, name, s, false)
	if err != nil {
		return nil, err
	}
	r.Close()
	return &r.Manifest, nil
}

// backups returns the names of a directory's backups, sorted from old to new.
func (p *Place) backups(ctx context.Context) ([]string, error) {
	names, err := p.storage.list(ctx, namePrefix)
	names = slices.DeleteFunc(names, func(name string) bool { return !namePattern.MatchString(name) })
	slices.Sort(names)
	return names, err
}
