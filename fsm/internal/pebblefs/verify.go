package pebblefs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// A manifest has LevelDB's log format. Records are divided into chunks, which don't cross blocks:
//
//	masked CRC-32C of type and payload u32 · payload size u16 · type u8 · payload
const (
	manifestBlockBytes = 32 << 10
	chunkHeaderBytes   = 7
	checksumMask       = 0xa282ead8

	wholeRecord, firstOfRecord = 1, 2 // the types of chunks that begin a record

	// sectorBytes is the unit in which a power cut keeps or loses written data.
	sectorBytes = 512
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// VerifyManifest fails if the manifest of the store in dir is damaged or lost. Pebble takes any
// unreadable record for a torn write: it ignores the rest of the manifest, and deletes the tables
// that are listed there.
func VerifyManifest(fs vfs.FS, dir string) (err error) {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	store, err := pebble.Peek(dir, fs)
	if err != nil {
		return err
	}
	if !store.Exists {
		if slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, ".sst") }) {
			return errors.New("the store is damaged: it has tables, but no marker that names its manifest")
		}
		return nil
	}
	f, err := fs.Open(store.ManifestFilename)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := verifyChunks(f); err != nil {
		return fmt.Errorf("%s is damaged: %w", fs.PathBase(store.ManifestFilename), err)
	}
	return nil
}

// verifyChunks fails if there is an unreadable chunk that a crash cannot explain. Pebble syncs each
// record before it writes the next, so only the last one can be torn.
func verifyChunks(manifest io.Reader) error {
	buffer := make([]byte, manifestBlockBytes)
	unreadable := -1 // the offset of the first unreadable chunk
	for start := 0; ; start += len(buffer) {
		n, err := io.ReadFull(manifest, buffer)
		if errors.Is(err, io.EOF) && start > 0 {
			return nil
		}
		if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
		block := buffer[:n]
		for at := 0; at+chunkHeaderBytes <= n; {
			size, kind := intactChunk(block[at:]), block[at+chunkHeaderBytes-1]
			switch {
			case size == 0 && start+at == 0: // it was synced before the marker named this manifest
				return errors.New("its first record is unreadable")
			case size == 0 && unreadable < 0:
				unreadable = start + at
				if hasFlippedBit(block, at) {
					return fmt.Errorf("the record at offset %d has a flipped bit", unreadable)
				}
			case size > 0 && unreadable >= 0 && (kind == wholeRecord || kind == firstOfRecord):
				return fmt.Errorf("the record at offset %d is unreadable, but another follows at %d", unreadable, start+at)
			}
			at += max(size, 1)
		}
	}
}

// checksum returns the masked CRC-32C that Pebble stores in manifests and tables.
func checksum(b []byte) uint32 {
	return bits.RotateLeft32(crc32.Checksum(b, castagnoli), -15) + checksumMask
}

// intactChunk returns the size of the chunk at the start of b, or 0 if it is unreadable.
func intactChunk(b []byte) int {
	size := chunkHeaderBytes + int(binary.LittleEndian.Uint16(b[4:]))
	if size > len(b) {
		return 0
	}
	if checksum(b[chunkHeaderBytes-1:size]) != binary.LittleEndian.Uint32(b) {
		return 0
	}
	return size
}

// hasFlippedBit reports whether changing one bit makes the chunk at an offset intact. It skips
// sectors with only zeros, which a power cut may have lost.
func hasFlippedBit(block []byte, at int) bool {
	for start, end := at, 0; start < len(block); start = end {
		end = min(start-start%sectorBytes+sectorBytes, len(block))
		sector := block[start:end]
		if len(bytes.TrimRight(sector, "\x00")) == 0 {
			continue
		}
		for bit := range 8 * len(sector) {
			sector[bit/8] ^= 1 << (bit % 8)
			size := intactChunk(block[at:])
			sector[bit/8] ^= 1 << (bit % 8)
			if size > 0 {
				return true
			}
		}
	}
	return false
}
