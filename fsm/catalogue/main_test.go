package catalogue_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"flag"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/goleak"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

// The tests apply commands to a real store, because most of them also check the state after a restart or a snapshot.
// Package fsm imports this one, so they are in an external test package.

func TestMain(m *testing.M) {
	// `make sim` makes thousands of tries.
	if err := flag.Set("rapid.checks", "12"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// tb is what tests and rapid's checks have in common.
type tb interface {
	Helper()
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
}

func openOn(t tb, fs vfs.FS) *fsm.Store {
	t.Helper()
	s, err := fsm.Open(fsm.Config{Dir: "node/fsm", FS: fs, Fatal: func(err error) { t.Errorf("fatal: %v", err) }})
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	return s
}

func openMem(t testing.TB) *fsm.Store {
	t.Helper()
	s := openOn(t, vfs.NewMem())
	t.Cleanup(func() { closeStore(t, s) })
	return s
}

func closeStore(t tb, s *fsm.Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatalf("close: %v", err)
	}
}

func testMap(t tb) *sharding.Map {
	t.Helper()
	m, err := sharding.Found(0xC1, []sharding.Node{
		{ID: "n1", Storage: 11, Addr: "10.0.0.1:7000"},
		{ID: "n2", Storage: 12, Addr: "10.0.0.2:7000"},
	}, 2, 2)
	if err != nil {
		t.Fatalf("map: %v", err)
	}
	return m
}

func catalogueOf(t tb, s *fsm.Store) *fsm.Catalogue {
	t.Helper()
	c, err := s.Catalogue()
	if err != nil {
		t.Fatalf("catalogue: %v", err)
	}
	return c
}

// run applies commands one after the other, from index on, and returns their
// results.
func run(c *fsm.Catalogue, index uint64, commands ...[]byte) []fsm.Result {
	entries := make([]fsm.Entry, len(commands))
	for i, command := range commands {
		entries[i] = fsm.Entry{Index: index + uint64(i), Term: 2, Command: command}
	}
	return c.Apply(entries)
}

// unhex converts hex with blanks to bytes.
func unhex(t tb, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return b
}

// apply applies entries that must all succeed.
func apply(t tb, c *fsm.Catalogue, entries ...fsm.Entry) {
	t.Helper()
	results := c.Apply(entries)
	if len(results) != len(entries) {
		t.Fatalf("%d results of %d entries", len(results), len(entries))
	}
	for i, r := range results {
		if r.Err != nil {
			t.Fatalf("entry %d: %v", entries[i].Index, r.Err)
		}
	}
}

// snapshotOf returns the stream of a catalogue's rows.
func snapshotOf(t testing.TB, c *fsm.Catalogue) []byte {
	t.Helper()
	stream, err := c.Stream()
	testkit.Must(t, err)
	b, err := io.ReadAll(stream)
	testkit.Must(t, err)
	testkit.Must(t, stream.Close())
	return b
}

// copyOf returns a new store that has installed a snapshot of the catalogue.
func copyOf(t testing.TB, c *fsm.Catalogue) *fsm.Store {
	t.Helper()
	s := openMem(t)
	_, err := s.Stage(sharding.Meta, bytes.NewReader(snapshotOf(t, c)))
	testkit.Must(t, err)
	testkit.Must(t, s.Restore(sharding.Meta))
	return s
}

// dump returns the rows of a store's catalogue as "key = value", in hex. The first one is the record. It takes them
// from a snapshot, whose format is in fsm/scan_stream.go.
func dump(t testing.TB, s *fsm.Store) (rows []string) {
	t.Helper()
	const (
		headerBytes    = 37
		frameHeadBytes = 5
		crcBytes       = 4
		blockFrame     = 1
	)
	for frames := snapshotOf(t, catalogueOf(t, s))[headerBytes:]; frames[0] == blockFrame; {
		end := frameHeadBytes + binary.BigEndian.Uint32(frames[1:])
		for block := codec.NewDecoder(frames[frameHeadBytes:end]); block.Left() > 0; {
			key, value := block.Bytes(), block.Bytes()
			testkit.Must(t, block.Err())
			rows = append(rows, fmt.Sprintf("%08x%x = %x", uint32(sharding.Meta), key, value))
		}
		frames = frames[end+crcBytes:]
	}
	return rows
}
