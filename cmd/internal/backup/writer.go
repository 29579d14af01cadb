package backup

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/zstd"
)

// writer writes a backup, which is incomplete until finish.
type writer struct {
	zstd   *zstd.Encoder
	waited atomic.Int64 // nanoseconds that callers have spent in write

	mu      sync.Mutex // guards the fields below
	to      io.Writer
	written int64
	failed  error
}

func newWriter(to io.Writer) (*writer, error) { return newParallelWriter(to, minParallel) }

// newParallelWriter returns a writer that compresses so many blocks at once. Each encoder takes several MiB.
func newParallelWriter(to io.Writer, encoders int) (*writer, error) {
	// The fastest level compresses text 10 % less, at three times the speed.
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(encoders), zstd.WithEncoderCRC(false))
	if err != nil {
		return nil, err
	}
	w := &writer{zstd: z, to: to}
	return w, w.write([]byte(magic))
}

func (w *writer) close() { _ = w.zstd.Close() } // there is nothing left to write

// probeBytes is the part of a large block that is compressed first. Values that are already compressed or encrypted
// would take half of a follower's time, and gain a few percent.
const probeBytes = 32 << 10

// pack appends data, preceded by how it is packed. It is safe for concurrent use.
func (w *writer) pack(dst, data []byte) []byte {
	at := len(dst)
	if len(data) >= 4*probeBytes {
		dst = w.zstd.EncodeAll(data[len(data)/2:][:probeBytes], dst)
		if len(dst)-at > probeBytes*9/10 {
			return append(append(dst[:at], uncompressed), data...)
		}
		dst = dst[:at]
	}
	dst = w.zstd.EncodeAll(data, append(dst, compressed))
	if len(dst)-at <= len(data) {
		return dst
	}
	return append(append(dst[:at], uncompressed), data...)
}

// targetError is the reason why the backup cannot be written any further.
type targetError struct{ error }

func (e targetError) Unwrap() error { return e.error }

// write writes all of b. After a failure, it writes nothing more.
func (w *writer) write(b []byte) error {
	defer addTimeSince(&w.waited, time.Now())
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.failed != nil {
		return w.failed
	}
	n, err := w.to.Write(b)
	w.written += int64(n)
	if err != nil {
		w.failed = targetError{fmt.Errorf("write the backup: %w", err)}
	}
	return w.failed
}

func (w *writer) size() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.written
}

// block writes a block with its data. It returns the frame, whose memory the next block may reuse.
func (w *writer) block(b *Block, data, earlier []byte) (frame []byte, err error) {
	frame = endFrame(w.pack(b.appendHead(beginFrame(earlier)), data))
	return frame, w.write(frame)
}

// finish writes the manifest and the end. No blocks may follow.
func (w *writer) finish(m *Manifest) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if len(text) > maxManifest {
		return fmt.Errorf("the names of buckets and users take %d bytes, at most %d are allowed", len(text), maxManifest)
	}
	kind := kindManifest
	switch {
	case haveOneSlot(m.Buckets), slices.ContainsFunc(m.Catalogues, func(c Catalogue) bool { return haveOneSlot(c.Buckets) }):
		kind = kindManifestWithOneSlot
	case m.isPart():
		kind = kindManifestOfPart
	case haveHashes(m.Buckets):
		kind = kindManifestWithHashes
	}
	at := w.size()
	return w.write(appendEnd(endFrame(w.pack(append(beginFrame(nil), kind), text)), at))
}
