package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// errStream is wrapped by all errors about the contents of a stream.
var errStream = errors.New("not a stream of a shard")

// parser reads and checks a stream, and passes its rows to row.
type parser struct {
	from  io.Reader
	shard sharding.Shard
	row   func(key, value []byte) error // key is without its shard; both are valid only until it returns

	piece    bytes.Buffer  // the header or a frame
	sum      xxhash.Digest // checksum of the header and the blocks
	position Position
	rows     uint64
	last     []byte // the previous key, at first that after which a resumed stream continues
}

// body reads the stream from its header to its end. It calls row only within locked, and waits for the stream only
// outside of it.
func (p *parser) body(locked func(func() error) error) error {
	for {
		kind, err := p.frame(frameBlock)
		if err != nil {
			return err
		}
		if kind == frameEnd {
			return p.end()
		}
		if err := locked(p.block); err != nil {
			return err
		}
	}
}

// read adds the next bytes of the stream to piece. It allocates for the bytes that arrive, not for
// those that are announced.
func (p *parser) read(n int) error {
	_, err := io.CopyN(&p.piece, p.from, int64(n))
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: it stops after %d rows and %d bytes", errStream, p.rows, p.piece.Len())
	}
	return err
}

func (p *parser) checkCRC() error {
	piece := p.piece.Bytes()
	body := piece[:len(piece)-crcBytes]
	got, want := crc32.Checksum(body, castagnoli), binary.BigEndian.Uint32(piece[len(body):])
	if got != want {
		return fmt.Errorf("%w: a piece of %d bytes after %d rows has checksum %08x, want %08x", errStream, len(piece), p.rows, got, want)
	}
	return nil
}

func (p *parser) header() error {
	p.sum.Reset()
	if err := p.read(headerBytes); err != nil {
		return err
	}
	d := codec.NewDecoder(p.piece.Bytes())
	magic := d.U32()
	version := d.U8()
	shard := sharding.Shard(d.U32())
	position := Position{Index: d.U64(), Term: d.U64(), LeadTerm: d.U64()}
	switch {
	case magic != streamMagic:
		return fmt.Errorf("%w: it begins with %08x, want %08x", errStream, magic, streamMagic)
	case version != streamVersion && version != resumedVersion:
		return fmt.Errorf("%w: version %d, want %d or %d", errStream, version, streamVersion, resumedVersion)
	}
	if err := p.checkCRC(); err != nil {
		return err
	}
	if shard != p.shard {
		return fmt.Errorf("%w: it is of shard %d, want %d", errStream, shard, p.shard)
	}
	p.position = position
	p.sum.Write(p.piece.Bytes())
	if version == streamVersion {
		return nil
	}
	if _, err := p.frame(frameAfter); err != nil {
		return err
	}
	p.sum.Write(p.piece.Bytes())
	p.last = bytes.Clone(p.piece.Bytes()[frameHead : p.piece.Len()-crcBytes])
	return nil
}

// frame reads the next frame into piece and returns its kind: want or, instead of a block, the end.
func (p *parser) frame(want byte) (kind byte, err error) {
	p.piece.Reset()
	if err := p.read(frameHead); err != nil {
		return 0, err
	}
	kind, length := p.piece.Bytes()[0], binary.BigEndian.Uint32(p.piece.Bytes()[1:])
	wanted := kind == want && 0 < length && length <= maxRowBytes
	if end := want == frameBlock && kind == frameEnd && length == endBytes; !wanted && !end {
		return 0, fmt.Errorf("%w: a frame of kind %d with %d bytes after %d rows", errStream, kind, length, p.rows)
	}
	if err := p.read(int(length) + crcBytes); err != nil {
		return 0, err
	}
	return kind, p.checkCRC()
}

func (p *parser) block() error {
	body := p.piece.Bytes()[frameHead : p.piece.Len()-crcBytes]
	before := p.rows
	for d := codec.NewDecoder(body); d.Left() > 0; {
		key, value := d.Bytes(), d.Bytes()
		if err := d.Err(); err != nil {
			return fmt.Errorf("%w: row %d: %w", errStream, p.rows, err)
		}
		if err := p.check(key, value); err != nil {
			return fmt.Errorf("%w: row %d: %w", errStream, p.rows, err)
		}
		if err := p.row(key, value); err != nil {
			return err
		}
		p.last = append(p.last[:0], key...)
		p.rows++
	}
	if len(body) > blockBytes && p.rows-before > 1 {
		return fmt.Errorf("%w: a block of %d bytes with %d rows, want at most %d or one row", errStream, len(body), p.rows-before, blockBytes)
	}
	p.sum.Write(p.piece.Bytes())
	return nil
}

// check returns an error if a row is invalid or out of order.
func (p *parser) check(key, value []byte) error {
	if p.last == nil {
		rec, err := firstRecord(key, value)
		if err == nil && rec.Position != p.position {
			err = fmt.Errorf("the record is at %+v, the header says %+v", rec.Position, p.position)
		}
		return err
	}
	if err := layout.CheckRow(key, value); err != nil {
		return err
	}
	if string(key) <= string(p.last) {
		return fmt.Errorf("key %.32x after %.32x, want them in order", key, p.last)
	}
	if strings.HasPrefix(string(key), layout.RecordKey) {
		return fmt.Errorf("key %.32x is only for another store", key)
	}
	return nil
}

func (p *parser) end() error {
	d := codec.NewDecoder(p.piece.Bytes()[frameHead:])
	rows, sum := d.U64(), d.U64()
	switch {
	case rows != p.rows:
		return fmt.Errorf("%w: %d rows arrived, the end says %d", errStream, p.rows, rows)
	case sum != p.sum.Sum64():
		return fmt.Errorf("%w: its hash is %016x, the end says %016x", errStream, p.sum.Sum64(), sum)
	case p.last == nil && p.position != Position{}:
		return fmt.Errorf("%w: no rows, though it is at %+v", errStream, p.position)
	}
	switch n, err := io.CopyN(io.Discard, p.from, 1); {
	case n > 0:
		return fmt.Errorf("%w: more bytes after its end", errStream)
	case !errors.Is(err, io.EOF):
		return err
	}
	return nil
}
