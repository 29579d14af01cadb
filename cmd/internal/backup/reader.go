package backup

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/klauspost/compress/zstd"

	"github.com/manykv/manykv/cmd/internal/transfer"
)

// stored is a backup in a file or an object that is open for reading.
type stored struct {
	size  int64
	from  func(ctx context.Context, offset int64) (io.ReadCloser, error) // the content from an offset on
	close func()
}

// Reader reads a backup. It must not be used concurrently.
type Reader struct {
	Manifest Manifest
	stored   *stored
	zstd     *zstd.Decoder // for blocks
	blocks   int64         // offset at which the blocks end
}

var errNoBackup = errors.New("this is not a manykv backup")

// newReader reads the end of a backup and its manifest. It returns ErrDamaged if they are missing,
// because the backup is incomplete.
func newReader(ctx context.Context, s *stored) (*Reader, error) {
	size := s.size
	if size < int64(len(magic)+endBytes) {
		return nil, damaged("it has only %d bytes", size)
	}
	head, err := s.readAt(ctx, 0, len(magic))
	if err != nil {
		return nil, err
	}
	switch {
	case string(head) == magic:
	case strings.HasPrefix(string(head), magicPrefix):
		return nil, errors.New("the backup was made by a newer version of manykv, which can read it")
	default:
		return nil, errNoBackup
	}
	end, err := s.readAt(ctx, size-int64(endBytes), endBytes)
	if err != nil {
		return nil, err
	}
	at := int64(binary.BigEndian.Uint64(end))
	length := size - int64(endBytes) - at
	switch {
	case string(end[12:]) != endMagic || crc32.Checksum(end[:8], castagnoli) != binary.BigEndian.Uint32(end[8:]):
		return nil, damaged("its end is missing: it was cut off or never completed")
	case at < int64(len(magic)) || length < manifestHead+8 || length > maxManifest+manifestHead+8:
		return nil, damaged("its manifest has %d bytes at %d", length, at)
	}
	frame, err := s.readAt(ctx, at, int(length))
	if err != nil {
		return nil, err
	}
	body, err := frameBody(frame)
	if err == nil && (len(body) < manifestHead || body[0] < kindManifest || body[0] > kindManifestWithOneSlot) {
		err = damaged("its last frame is not a manifest")
	}
	if err != nil {
		return nil, err
	}
	r := &Reader{stored: s, blocks: at}
	if err := r.Manifest.decode(body[1], body[2:]); err != nil {
		return nil, err
	}
	r.zstd, err = newDecoder(maxData)
	return r, err
}

func (m *Manifest) decode(packed byte, data []byte) error {
	by, err := newDecoder(maxManifest)
	if err != nil {
		return err
	}
	defer by.Close()
	text, err := unpack(by, packed, data)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(text, m); err != nil {
		return damaged("its manifest: %w", err)
	}
	return nil
}

// Close closes the backup and releases memory.
func (r *Reader) Close() {
	r.zstd.Close()
	r.stored.close()
}

func (s *stored) readAt(ctx context.Context, offset int64, n int) ([]byte, error) {
	for failed := 0; ; {
		body, err := s.from(ctx, offset)
		if err != nil {
			return nil, err
		}
		var b bytes.Buffer // grows with the bytes that arrive
		_, err = io.CopyN(&b, body, int64(n))
		_ = body.Close() // it was only read
		if err == nil {
			return b.Bytes(), nil
		}
		failed++
		if failed == readAttempts || ctx.Err() != nil {
			return nil, fmt.Errorf("read the backup at %d: %w", offset, err)
		}
	}
}

// smallBytes is the size up to which a file is read at once, which saves several round trips to S3.
const smallBytes = 1 << 20

// inMemory reads a whole file, and closes it.
func (s *stored) inMemory(ctx context.Context) (*stored, error) {
	defer s.close()
	content, err := s.readAt(ctx, 0, int(s.size))
	from := func(_ context.Context, offset int64) (io.ReadCloser, error) {
		return io.NopCloser(bytes.NewReader(content[offset:])), nil
	}
	return &stored{size: s.size, from: from, close: func() {}}, err
}

// readAttempts is how often in a row reading may be interrupted: a long download outlasts some
// connections.
const readAttempts = 5

// frameBody verifies a complete frame and returns its body.
func frameBody(frame []byte) ([]byte, error) {
	if len(frame) < 8 || int64(binary.BigEndian.Uint32(frame)) != int64(len(frame)-8) {
		return nil, damaged("a frame of %d bytes has a wrong length", len(frame))
	}
	end := len(frame) - 4
	if crc32.Checksum(frame[:end], castagnoli) != binary.BigEndian.Uint32(frame[end:]) {
		return nil, damaged("a frame of %d bytes has a wrong checksum", len(frame))
	}
	return frame[4:end], nil
}

// Blocks yields all blocks in order. They stay valid. For a damaged block it yields ErrDamaged and
// continues if it finds the next one; it ends after any other error.
func (r *Reader) Blocks(ctx context.Context) iter.Seq2[*Block, error] {
	return func(yield func(*Block, error) bool) {
		at, failed := int64(len(magic)), 0
		for at < r.blocks {
			next, err := r.readBlocks(ctx, at, yield)
			switch {
			case errors.Is(err, errStopped):
				return
			case next > at:
				failed = 0
			}
			at = next
			if err == nil {
				continue
			}
			failed++
			if errors.Is(err, ErrDamaged) || failed == readAttempts || ctx.Err() != nil {
				yield(nil, fmt.Errorf("read the backup at %d: %w", at, err))
				return
			}
		}
	}
}

// errStopped means that the caller wants no more blocks.
var errStopped = errors.New("stopped")

// readBlocks yields blocks from an offset on until reading fails, and returns the offset of the next
// block.
func (r *Reader) readBlocks(ctx context.Context, at int64, yield func(*Block, error) bool) (next int64, err error) {
	body, err := r.stored.from(ctx, at)
	if err != nil {
		return at, err
	}
	defer func() { _ = body.Close() }() // it was only read
	in := bufio.NewReaderSize(body, 256<<10)
	for at < r.blocks {
		if ctx.Err() != nil { // reading files does not check ctx
			return at, context.Cause(ctx)
		}
		frame, err := nextFrame(in, r.blocks-at)
		if err != nil {
			return at, err
		}
		var block *Block
		b, err := frameBody(frame)
		if err == nil {
			block, err = decodeBlock(b)
		}
		if err != nil {
			err = fmt.Errorf("read the backup at %d: %w", at, err)
		}
		at += int64(len(frame))
		if !yield(block, err) {
			return at, errStopped
		}
	}
	return at, nil
}

// nextFrame reads a frame of at most maxBytes.
func nextFrame(in io.Reader, maxBytes int64) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(in, head[:]); err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(head[:])) + 8
	if length > maxBytes || length > maxData+blockHead+8 {
		return nil, damaged("a frame of %d bytes", length)
	}
	frame := make([]byte, length) // small enough to allocate before the bytes have arrived
	copy(frame, head[:])
	_, err := io.ReadFull(in, frame[4:])
	return frame, err
}

// Pairs returns the pairs of a block. It may be called from any goroutine.
func (r *Reader) Pairs(b *Block) ([]Pair, error) {
	data, err := unpack(r.zstd, b.packed, b.data)
	if err != nil {
		return nil, err
	}
	return decodePairs(data, b.Pairs)
}

// meter reports how much of a backup has been read.
type meter struct {
	read  atomic.Int64
	total int64
}

func newMeter(r *Reader) *meter { return &meter{total: r.blocks - int64(len(magic))} }

func (m *meter) add(b *Block) { m.read.Add(int64(len(b.data) + blockHead + 8)) }

// verifying returns the progress of a verification.
func (m *meter) verifying() transfer.Progress {
	read := m.read.Load()
	return transfer.Progress{Done: read, Total: m.total, Text: fmt.Sprintf("verify: %.1f of %.1f MB", megabytes(read), megabytes(m.total))}
}

// restoring returns the progress of a restore: that of reading or of writing, whichever is behind. A backup that compresses
// well is read long before its pairs are written, and a single bucket may be written long before the rest is read.
func (m *meter) restoring(pairs, allPairs int64) transfer.Progress {
	done := m.read.Load()
	if pairs < allPairs {
		done = min(done, int64(float64(m.total)*float64(pairs)/float64(allPairs)))
	}
	return transfer.Progress{Done: done, Total: m.total, Text: fmt.Sprintf("restore: %d of %d pairs", pairs, allPairs)}
}
