package parquet

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	pq "github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"

	"github.com/manykv/manykv/kv"
)

const (
	// maxMemory limits the decoded size of the pages that are needed together: the dictionary and one data page of
	// each column. Most writers make pages of 1 MiB, and DuckDB of up to 100 MB.
	maxMemory = 512 << 20
	// valueBytes estimates the memory for the levels and the offset of a decoded value.
	valueBytes = 8
	// maxHeader limits a page's header, whose statistics may contain two whole values.
	maxHeader = 4 * kv.MaxValueBytes
)

// checker checks the pages of a row group. Decompressing them a second time costs little next to storing their pairs.
type checker struct {
	file       *io.SectionReader
	memory     int64 // the limit
	left       int64 // memory that is left for the remaining columns of the row group
	raw, plain []byte
	zstd       *zstd.Decoder
}

// chunk checks the pages of a column in a row group, and reserves the memory for reading them.
func (c *checker) chunk(column *pq.Column, meta *format.ColumnMetaData) error {
	at := cmp.Or(meta.DictionaryPageOffset, meta.DataPageOffset)
	if at < 0 || meta.TotalCompressedSize < 0 || meta.TotalCompressedSize > c.file.Size()-at {
		return damaged("the pages are outside the file")
	}
	if meta.Codec != column.Compression().CompressionCodec() { // the library would use that of the first row group
		return errors.New("the row groups differ in compression: write the file again with one codec")
	}
	largest, values := int64(0), int64(0)
	for end := at + meta.TotalCompressedSize; at < end; {
		p, n, err := c.header(at, end)
		if err != nil {
			return err
		}
		p.column, p.codec = column, meta.Codec
		size, err := c.page(&p, at+n)
		if err != nil {
			return err
		}
		if p.Type == format.DictionaryPage {
			c.left -= size
		} else {
			largest, values = max(largest, size), values+p.values
		}
		at += n + int64(p.CompressedPageSize)
	}
	if values != meta.NumValues {
		return damaged("the pages have %d values, want %d", values, meta.NumValues)
	}
	c.left -= largest
	return nil
}

// page is a page's header and what is needed to decode it.
type page struct {
	format.PageHeader
	column   *pq.Column
	codec    format.CompressionCodec
	values   int64
	encoding format.Encoding
}

// header reads the header of the page at an offset, and returns its length.
func (c *checker) header(at, end int64) (p page, n int64, err error) {
	for window := int64(1 << 10); ; window = min(32*window, maxHeader) {
		if err := c.read(at, min(window, end-at)); err != nil {
			return p, 0, err
		}
		length, err := unmarshal(c.raw, &p.PageHeader, c.memory)
		n = int64(length)
		if err == nil {
			break
		}
		if short := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF); !short || window >= min(end-at, maxHeader) {
			return p, 0, damaged("the page header at byte %d: %s", at, err.Error())
		}
	}
	p.values = -1
	switch {
	case p.Type == format.DataPage && p.DataPageHeader.Valid:
		p.values, p.encoding = int64(p.DataPageHeader.V.NumValues), p.DataPageHeader.V.Encoding
	case p.Type == format.DataPageV2 && p.DataPageHeaderV2.Valid:
		p.values, p.encoding = int64(p.DataPageHeaderV2.V.NumValues), p.DataPageHeaderV2.V.Encoding
	case p.Type == format.DictionaryPage && p.DictionaryPageHeader.Valid:
		p.values, p.encoding = int64(p.DictionaryPageHeader.V.NumValues), p.DictionaryPageHeader.V.Encoding
	}
	if p.values < 0 || p.UncompressedPageSize < 0 || p.CompressedPageSize < 0 || int64(p.CompressedPageSize) > end-at-n {
		return p, 0, damaged("the page header at byte %d has an invalid type or size", at)
	}
	return p, n, nil
}

func (c *checker) read(at, n int64) error {
	c.raw = slices.Grow(c.raw[:0], int(n))[:n]
	if got, err := c.file.ReadAt(c.raw, at); got < len(c.raw) {
		return err
	}
	return nil
}

// page checks the content of a page, and returns its decoded size.
func (c *checker) page(p *page, at int64) (size int64, err error) {
	size = int64(max(p.UncompressedPageSize, p.CompressedPageSize))
	if t := p.column.Type(); t.Kind() == pq.FixedLenByteArray && (p.Type == format.DictionaryPage || !isIndexed(p.encoding)) {
		size = max(size, p.values*int64(t.Length()))
	}
	size += p.values * valueBytes
	if size > c.left {
		return 0, c.tooLarge()
	}
	if err := c.read(at, int64(p.CompressedPageSize)); err != nil {
		return 0, err
	}
	if p.CRC != 0 && uint32(p.CRC) != crc32.ChecksumIEEE(c.raw) {
		return 0, damaged("the page at byte %d has a wrong checksum", at)
	}
	if !slices.Contains(codecs, p.codec) {
		return 0, fmt.Errorf("the compression is %v, want one of %v", p.codec, codecs)
	}
	expanded, err := c.content(p)
	if err != nil {
		return 0, damaged("the page at byte %d: %w", at, err)
	}
	size += expanded
	if size > c.left {
		return 0, c.tooLarge()
	}
	return size, nil
}

func (c *checker) tooLarge() error {
	return fmt.Errorf("%w: the Parquet pages need more than %d MiB of memory: write the file with smaller row groups, or choose one column with --value-column",
		kv.ErrTooLarge, c.memory>>20)
}

// content checks the levels and values of the page in c.raw, and returns by how much decoding expands them.
func (c *checker) content(p *page) (expanded int64, err error) {
	data, size := c.raw, int(p.UncompressedPageSize)
	v2 := &p.DataPageHeaderV2.V
	if p.Type == format.DataPageV2 { // its levels are not compressed
		if data, err = p.levelsV2(data); err != nil {
			return 0, err
		}
		size -= len(c.raw) - len(data)
	}
	if p.codec != format.Uncompressed && (p.Type != format.DataPageV2 || !v2.IsCompressed.Valid || v2.IsCompressed.V) {
		if data, err = c.decompress(p.codec, data, size); err != nil {
			return 0, err
		}
	}
	if p.Type == format.DataPage {
		if data, err = p.levelsV1(data); err != nil {
			return 0, err
		}
	}
	return p.checkValues(data)
}

// codecs are the compressions that the library supports.
var codecs = []format.CompressionCodec{format.Uncompressed, format.Snappy, format.Gzip, format.Brotli, format.Zstd, format.Lz4Raw}

var errSize = errors.New("it does not decompress to its declared size")

// decompress returns the content of src, which must have size bytes.
func (c *checker) decompress(codec format.CompressionCodec, src []byte, size int) (_ []byte, err error) {
	if size < 0 {
		return nil, errSize
	}
	c.plain = slices.Grow(c.plain[:0], size)[:size]
	var stream io.Reader
	n := -1
	switch codec {
	case format.Snappy:
		if n, err = snappy.DecodedLen(src); err == nil && n == size {
			_, err = snappy.Decode(c.plain, src)
		}
	case format.Lz4Raw:
		n, err = lz4.UncompressBlock(src, c.plain)
	case format.Gzip:
		stream, err = gzip.NewReader(bytes.NewReader(src))
	case format.Brotli:
		stream = brotli.NewReader(bytes.NewReader(src))
	default:
		var plain []byte
		plain, err = c.zstd.DecodeAll(src, c.plain[:0:size])
		n = len(plain)
	}
	if err == nil && stream != nil {
		if n, err = io.ReadFull(stream, c.plain); err == nil {
			var more int64
			more, err = io.Copy(io.Discard, io.LimitReader(stream, 1))
			n += int(more)
		}
	}
	if err != nil || n != size {
		return nil, errSize
	}
	return c.plain, nil
}
