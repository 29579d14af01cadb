package transfer

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/internal/records"
)

const (
	// The versions of the state file's format: 1 for directories, 2 for files of pairs, 3 for
	// Redis. Older releases also wrote version 1 for files of pairs, with size and modification
	// time instead of a hash.
	stateVersion  = 1
	hashedVersion = 2
	redisVersion  = 3
	// maxStateBytes is the maximum size of a state file, which has a path, a name and the remarks.
	maxStateBytes = 1 << 20
)

// importState is the JSON content of a state file: the point up to which every write has been
// acknowledged.
type importState struct {
	Version  int    `json:"version"`
	Bucket   string `json:"bucket"`
	BucketID string `json:"bucket_id"` // different for a recreated bucket of the same name
	Source   string `json:"source"`    // absolute path of the directory or file, or address of the Redis server
	// File is the last file imported from a directory.
	File string `json:"file,omitempty"`
	// Line and Offset are the number and the end of the last line imported from a file of pairs.
	Line   int   `json:"line"`
	Offset int64 `json:"offset"`
	// Size and Modified are those of File or, in version 1, of the source. They must not
	// have changed.
	Size     int64     `json:"size"`
	Modified time.Time `json:"modified,omitzero"`
	Keys     int64     `json:"keys"`              // imported so far
	Expired  int64     `json:"expired,omitempty"` // those of Keys that were omitted because they had expired
	Hash     string    `json:"hash,omitempty"`    // hash of the imported keys and their values
	// Cursor is the cursor for the next SCAN. It is valid for the process with this run id.
	Cursor string `json:"cursor,omitempty"`
	RunID  string `json:"run_id,omitempty"`
	// Skipped may list a file twice, because files after File are visited again on resume.
	Skipped Remarks `json:"skipped"`
	// Replaces and Sent are set if Bucket is a load (loadstate.go).
	Replaces string     `json:"replaces,omitempty"`
	Sent     sentPrefix `json:"sent,omitzero"`
}

// decodeState reads a state file's content.
func decodeState(b []byte) (importState, error) {
	var s importState
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&s); err != nil {
		return s, err
	}
	switch {
	case s.Version < stateVersion || s.Version > redisVersion:
		return s, fmt.Errorf("version %d, want %d to %d", s.Version, stateVersion, redisVersion)
	case (s.Version == redisVersion) != (s.Cursor != "" && s.RunID != ""):
		return s, fmt.Errorf("version %d with the cursor %q of the Redis %q", s.Version, s.Cursor, s.RunID)
	case (s.Version == hashedVersion) != (s.Hash != "") || s.Hash != "" && s.File != "":
		return s, fmt.Errorf("version %d with the hash %q and the file %q", s.Version, s.Hash, s.File)
	case s.Offset < 0 || s.Line < 0 || s.Expired < 0 || s.Keys < s.Expired || s.Offset > s.Size && s.File == "" && s.Hash == "":
		return s, fmt.Errorf("line %d, byte %d of a source of %d bytes", s.Line, s.Offset, s.Size)
	case s.File != "" && !fs.ValidPath(s.File):
		return s, fmt.Errorf("%q is not a relative path", s.File)
	}
	return s, nil
}

// StateFile is where an import saves its progress, so that running it again resumes it. If it has
// no name, nothing is saved.
type StateFile struct {
	Name             string
	Bucket, BucketID string // the import's target

	// Replaces is set if Bucket is a load, to the bucket that it will replace. The file then stays until the caller removes it.
	Replaces string
	// Published means that the load has replaced that bucket already, so the source must have no further pairs.
	Published bool
}

// Check rejects a state file inside the imported directory.
func (f StateFile) Check(source string) error {
	if f.Name == "" || !isPath(source) {
		return nil
	}
	source, err := filepath.Abs(source)
	if err != nil {
		return err
	}
	file, err := filepath.Abs(f.Name)
	if err != nil {
		return err
	}
	if below, err := filepath.Rel(source, file); err == nil && filepath.IsLocal(below) {
		return fmt.Errorf("%s is below %s, which is imported", file, source)
	}
	return nil
}

// isPath reports whether a source is neither standard input nor a Redis.
func isPath(source string) bool {
	return source != "-" && !strings.HasPrefix(source, "redis://") && !strings.HasPrefix(source, "rediss://")
}

// Stopped is the error of a transfer that has made progress. If the progress was saved in a file,
// running the transfer again resumes it.
type Stopped struct{ error }

// Unwrap returns the cause.
func (s Stopped) Unwrap() error { return s.error }

// bookmark tracks and saves the progress of an import. While a Sender runs, only its Batch.Done
// and save use the state.
type bookmark struct {
	file  string // the state file; "" saves nothing
	state importState

	isLoad    bool // there is a state file, and it belongs to a load
	published bool // see StateFile

	mu    sync.Mutex  // guards saved and the file
	saved importState // the content of the file
}

// openBookmark reads the state file, if it exists.
func openBookmark(f StateFile, source string) (*bookmark, error) {
	file := f.Name
	bucket := f.Bucket
	bucketID := f.BucketID
	if isPath(source) {
		var err error
		if source, err = filepath.Abs(source); err != nil {
			return nil, err
		}
	}
	m := &bookmark{file: file, isLoad: file != "" && f.Replaces != "", published: f.Published}
	m.state = importState{Version: stateVersion, Bucket: bucket, BucketID: bucketID, Source: source, Replaces: f.Replaces}
	if file == "" {
		return m, nil
	}
	if err := f.Check(source); err != nil {
		return nil, err
	}
	found, err := f.read()
	if errors.Is(err, fs.ErrNotExist) && m.isLoad {
		return m, m.save() // or a killed import could not find its load
	}
	if errors.Is(err, fs.ErrNotExist) {
		_, err = os.Stat(filepath.Dir(file)) // fail now rather than after the first batch
		return m, err
	}
	if err != nil {
		return nil, err
	}
	if found.Bucket != bucket || found.BucketID != bucketID || found.Source != source {
		return nil, fmt.Errorf("state file %s belongs to an import of %s into bucket %q (ID %s), not of %s into %q (ID %s): remove it to start over",
			file, found.Source, found.Bucket, found.BucketID, source, bucket, bucketID)
	}
	m.state, m.saved = found, found
	return m, nil
}

// read returns the saved state, which must agree with f.Replaces.
func (f StateFile) read() (importState, error) {
	b, err := readBounded(f.Name, maxStateBytes)
	if err != nil {
		return importState{}, err
	}
	found, err := decodeState(b)
	switch {
	case err != nil:
		return found, fmt.Errorf("state file %s: %w", f.Name, err)
	case found.Replaces == f.Replaces:
		return found, nil
	case found.Replaces == "":
		return found, fmt.Errorf("state file %s belongs to an import without --replace: remove it to start over", f.Name)
	}
	return found, fmt.Errorf("state file %s belongs to an import into %q with --replace: repeat that command, or remove the file to start over",
		f.Name, found.Replaces)
}

func readBounded(file string, maxBytes int64) (b []byte, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if b, err = io.ReadAll(io.LimitReader(f, maxBytes+1)); err == nil && int64(len(b)) > maxBytes {
		err = fmt.Errorf("%s has more than %d bytes", file, maxBytes)
	}
	return b, err
}

// begun reports whether an earlier import made progress.
func (m *bookmark) begun() bool { return m.state.Keys > 0 || m.state.File != "" }

// checkSame returns an error if a file has changed since the state was saved.
func (m *bookmark) checkSame(name string, info fs.FileInfo) error {
	if s := &m.state; info.Size() != s.Size || !info.ModTime().Equal(s.Modified) {
		return fmt.Errorf("%s has changed since it was imported (now %d bytes, modified %v; then %d bytes, modified %v): remove the state file %s to start over",
			name, info.Size(), info.ModTime(), s.Size, s.Modified, m.file)
	}
	return nil
}

// checkRead returns an error if it is known, before reading a file of pairs, that its import cannot
// be resumed. info is nil for standard input.
func (m *bookmark) checkRead(name string, info fs.FileInfo, input records.Options) error {
	switch {
	case m.state.File != "" && info != nil && info.IsDir():
		return fmt.Errorf("state file %s belongs to the import of %s as plain files, not as a table: remove it to start over", m.file, name)
	case m.state.File != "":
		return fmt.Errorf("state file %s belongs to the import of a directory, and %s is not one: remove it to start over", m.file, name)
	case !m.begun() || m.state.Hash != "": // different options give different pairs, which the hash detects
		return nil
	case input.KeyColumn != "" || input.ValueColumn != "":
		return fmt.Errorf("state file %s belongs to an import without chosen columns: remove it to start over", m.file)
	case info == nil:
		return nil
	default:
		return m.checkSame(name, info)
	}
}

// checkHash returns an error if the pairs imported earlier have changed.
func (m *bookmark) checkHash(in *PairsFile, unit string, seen *pairsHash) error {
	if m.state.Hash == "" || m.state.Hash == seen.sum() {
		return nil
	}
	if in.parts != nil {
		return changed{fmt.Errorf("%s has changed in its first %s, which were imported before: remove the state file %s to start over",
			in.name, count(m.state.Keys, "row", "rows"), m.file)}
	}
	return changed{fmt.Errorf("%s has changed in the part already imported (up to %s %d): remove the state file %s to start over",
		in.name, unit, m.state.Line, m.file)}
}

// stopped returns the error of an import that ended early because of err or ctx. After a
// cancellation, the last batch's own error is dropped, because a resumed import sends that batch
// again.
func (m *bookmark) stopped(ctx context.Context, err error) error {
	if not, ok := errors.AsType[changed](err); ok {
		return not.error
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if !m.begun() {
		return err
	}
	return Stopped{err}
}

// changed is the error for a source that differs from what was imported.
type changed struct{ error }

// pairsHash is a SHA-256 sum of pairs, in their order.
type pairsHash struct{ hash.Hash }

func newPairsHash() *pairsHash { return &pairsHash{sha256.New()} }

func (h *pairsHash) add(p *records.Record) {
	var lengths [16]byte
	binary.LittleEndian.PutUint64(lengths[:8], uint64(len(p.Key)))
	binary.LittleEndian.PutUint64(lengths[8:], codec.Stamp(uint64(len(p.Value)), p.Type))
	for _, part := range [][]byte{lengths[:], []byte(p.Key), p.Value} {
		_, _ = h.Write(part) // cannot fail
	}
}

func (h *pairsHash) sum() string { return hex.EncodeToString(h.Sum(nil)) }

// newSender returns a Sender that saves the state after its batches have advanced it.
func (m *bookmark) newSender(ctx context.Context, c Config) *Sender {
	sender := c.NewSender(ctx)
	sender.save = m.save
	return sender
}

func (m *bookmark) save() error {
	if m.file == "" {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.Sent = m.saved.Sent
	m.saved = m.state
	return m.write()
}

// write replaces the state file. The caller holds mu.
func (m *bookmark) write() error {
	b, err := json.Marshal(&m.saved)
	if err == nil {
		err = durable.Replace(m.file, m.file+".new", append(b, '\n'), privateFile) // it may name keys
	}
	if err != nil {
		return fmt.Errorf("save the progress of the import: %w", err)
	}
	return nil
}

// finished removes the state file, because there is nothing left to resume. A load still has to be published.
func (m *bookmark) finished() error {
	if m.file == "" || m.isLoad {
		return nil
	}
	return ignoreMissing(os.Remove(m.file))
}
