package fsm

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// FuzzApply applies two arbitrary commands, the second at an arbitrary time, and the first again,
// to both machines of two stores: in one call to one store, one by one to the other. Neither may
// panic; results, rows and the state after a restart must agree.
func FuzzApply(f *testing.F) {
	m := testMap(f)
	addUsers, err := catalogue.AddUsersCommands(map[string]*catalogue.Account{"ann": {Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: "*"}}}, "bob": {}})
	testkit.Must(f, err)
	set := codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: "a", Value: []byte("1")}, {Key: "", Value: nil}})
	for _, seed := range [][]byte{
		nil,
		{0},
		{codec.CommandVersion},
		{codec.CommandVersion, 0},
		set,
		set[:len(set)-1],
		append(slices.Clone(set), 0),
		codec.AppendSet(nil, codec.Origin{}, 0, []kv.Pair{{Key: "a"}}),
		codec.AppendDelete(nil, codec.Origin{}, 1, []string{"a", "b"}),
		codec.AppendLead(nil, 3, 4),
		codec.AppendLead(nil, 4, 3),
		catalogue.AppendInit(nil, m),
		catalogue.AppendInit(nil, m)[:30],
		catalogue.AppendCreateBucket(nil, "users"),
		catalogue.AppendCreateBucket(nil, "a:b"),
		catalogue.AppendNodeAddr(nil, "n1", 11, "elsewhere:7000"),
		catalogue.AppendNodeAddr(nil, "n1", 99, "elsewhere:7000"),
		catalogue.AppendNodeAddr(nil, "n9", 11, ""),
		codec.AppendSet(nil, by(1, 1, 0), 1, []kv.Pair{{Key: "a"}}),
		codec.AppendDelete(nil, by(1, 2, 1), 1, []string{"a"}),
		codec.AppendIncrement(nil, by(1, 1, 0), 1, "a", -3),
		codec.AppendIncrement(nil, codec.Origin{}, 1, "a", 3),
		codec.AppendIncrementFor(nil, codec.Origin{}, 1, kv.MaxTTL, "new", 3),
		codec.AppendSwap(nil, by(1, 1, 0), 1, 2, kv.Pair{Key: "a", Value: []byte("2")}),
		piece(by(1, 1, 0), 0, "ab"),
		last(by(1, 1, 1), 2, "c"),
		lastSwap(by(1, 1, 1), 2, "c", 0),
		codec.AppendBundle(nil, [][]byte{setBy(by(1, 1, 0), "a", "1"), setBy(by(1, 2, 0), "a", "2"), codec.AppendDelete(nil, by(1, 3, 1), 1, []string{"a"})}),
		codec.AppendSetFor(nil, codec.Origin{}, 1, time.Millisecond, []kv.Pair{{Key: "a", Value: []byte("1")}}),
		codec.AppendSetFor(nil, by(1, 1, 0), 1, time.Hour, []kv.Pair{{Key: "a", Value: []byte("1")}}),
		codec.AppendLastFor(nil, by(1, 1, 1), 1, 2, true, 0, kv.KeepTTL, kv.Pair{Key: "a"}),
		codec.AppendChange(nil, by(1, 1, 0), 1, []kv.Change{
			{Key: "a", Check: true, Do: kv.ChangeTTL, TTL: time.Second}, {Key: "a", Do: kv.ChangeSet, TTL: kv.KeepTTL}, {Key: "b", Do: kv.ChangeDelete},
		}),
		cutChange(1, 1, 1, setTo("a", strings.Repeat("v", 1500)))[0],
		cutChange(1, 1, 1, setTo("a", strings.Repeat("v", 1500)))[1],
		codec.WithVerdict(cutChange(1, 1, 1, kv.Change{Key: "a", Check: true, Absence: 7, Do: kv.ChangeSet})[0], 1),
		addMany(by(1, 1, 0), 2, -1),
		codec.AppendSwapMany(nil, by(1, 1, 0), 1, []kv.Change{{Key: "a", Check: true, Do: kv.ChangeSet, TTL: time.Second}}, []int{0, 0}),
		codec.AppendSweep(nil, 3),
		apply.AppendExpire(nil, []layout.ExpiryRow{{Due: 5, Bucket: 1, Key: []byte("a")}}),
		catalogue.AppendMakeBucket(nil, "tagged", kv.BucketOptions{HashTags: true}),
		catalogue.AppendMakeBucket(nil, "ordered", kv.BucketOptions{Ordered: true}),
		catalogue.AppendOrderBucket(nil, "users", true),
		catalogue.AppendSetQuota(nil, "users", 1<<30),
		AppendOrder(nil, catalogue.Order{Bucket: 1, Since: 1, Ordered: true}),
		codec.AppendDrop(nil, 1),
		codec.AppendDrop(nil, 0),
		catalogue.AppendDeleteBucket(nil, "users", 0),
		catalogue.AppendDropped(nil, 1, 1),
		catalogue.AppendNewClient(nil),
		catalogue.AppendAddNode(nil, sharding.Node{ID: "n3", Storage: 13, Addr: "h:3"}),
		catalogue.AppendAddNode(nil, sharding.Node{ID: "n1", Storage: 13, Addr: "h:3"}),
		catalogue.AppendRemoveNode(nil, "n1", "n2"),
		catalogue.AppendReplaceNode(nil, "n1", 14, "h:1"),
		catalogue.AppendForgetNode(nil, "n1"),
		catalogue.AppendMove(nil, 1, sharding.Move{Shard: 1, Removing: "n1"}),
		catalogue.AppendMoved(nil, 1, 1),
		catalogue.AppendAbort(nil, 1, 1),
		catalogue.AppendRise(nil, codec.NewestVersion, 1),
		catalogue.AppendNodeZone(nil, "n1", 11, "a"),
		catalogue.AppendReserve(nil, 1, 1, 100),
		catalogue.AppendPublish(nil, 2, 1, 7),
		catalogue.AppendAddUser(nil, "ann", make([]byte, sha256.Size), kv.Grants{{Role: kv.RoleAdmin, Bucket: "*"}}),
		catalogue.AppendAddUser(nil, "ann", nil, kv.Grants{{Role: kv.RoleRead, Bucket: "a*"}}),
		catalogue.AppendSetUser(nil, "ann", catalogue.UserGrants, nil, nil),
		catalogue.AppendRemoveUser(nil, "ann", 0),
		addUsers[0],
		append(codec.AppendHeader(nil, codec.KindUsersPiece), 0, 1, 'x'),
		append(codec.AppendHeader(nil, codec.KindDelete), 0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1),
	} {
		f.Add(seed, set, uint64(0))
		f.Add(catalogue.AppendInit(nil, m), seed, uint64(5))
		f.Add(piece(by(1, 1, 0), 0, "ab"), seed, apply.SessionTTL)
		f.Add(cutChange(1, 1, 1, setTo("a", strings.Repeat("v", 1500)))[0], seed, uint64(5))
	}
	f.Fuzz(func(t *testing.T, one, two []byte, time uint64) {
		if newer(one) || newer(two) {
			t.Skip("it stops the store: see TestNewerEntriesStopTheStore")
		}
		entries := []Entry{
			{Index: 1, Term: 1, Command: codec.AppendLead(nil, 0, sharding.Slots-1)},
			{Index: 2, Term: 2, Command: one},
			{Index: 3, Term: 3, Time: time, Command: two},
			{Index: 4, Term: 3, Command: one},
		}
		fs := vfs.NewMem()
		whole, single := openOn(t, fs), openOn(t, vfs.NewMem())
		defer closeStore(t, single)
		for _, pair := range [][2]applier{
			{dataOf(t, whole, 1), dataOf(t, single, 1)},
			{catalogueOf(t, whole), catalogueOf(t, single)},
		} {
			results := fmt.Sprint(pair[0].Apply(entries))
			var ones []Result
			for i := range entries {
				ones = append(ones, pair[1].Apply(entries[i:i+1])...)
			}
			if got := fmt.Sprint(ones); got != results {
				t.Errorf("%T: one by one %s, in one call %s", pair[0], got, results)
			}
		}
		if a, b := dump(t, whole), dump(t, single); !slices.Equal(a, b) {
			t.Errorf("rows differ:\n%q\n%q", a, b)
		}
		checkSessions(t, dataOf(t, whole, 1))
		closeStore(t, whole)
		whole = openOn(t, fs)
		defer closeStore(t, whole)
		if a, b := catalogueOf(t, whole).Map(), catalogueOf(t, single).Map(); !reflect.DeepEqual(a, b) {
			t.Errorf("after a restart the map is %+v, want %+v", a, b)
		}
		if a, b := dataOf(t, whole, 1).Position(), dataOf(t, single, 1).Position(); a != b {
			t.Errorf("after a restart the position is %+v, want %+v", a, b)
		}
	})
}

// newer reports whether a command is one of a newer version of manykv.
func newer(command []byte) bool {
	return codec.CheckKnown(command) != nil || codec.KindOf(command) == codec.KindRise && len(command) > 2 && command[2] > codec.NewestVersion
}

// FuzzStage writes arbitrary bytes, in two chunks, as the stream of a shard, or, sealed, as the
// rows of a stream with correct checksums, which the fuzzer would not find. An accepted stream must
// come out again unchanged; a refused one must leave nothing behind and take no more memory than
// its length explains.
func FuzzStage(f *testing.F) {
	golden, err := hex.DecodeString(goldenStream)
	if err != nil {
		f.Fatal(err)
	}
	end := len(golden) - frameHead - endBytes - crcBytes
	for _, seed := range [][]byte{
		nil,
		golden,
		golden[:headerBytes],
		golden[:end],
		append(slices.Clone(golden), 0),
		append(slices.Clone(golden[:headerBytes]), frameBlock, 0xff, 0xff, 0xff, 0xff),
		append(slices.Clone(golden[:headerBytes]), frameBlock, 0, 0xff, 0xff, 0xff, 1),
		slices.Concat(golden[:headerBytes], golden[headerBytes:end], golden[headerBytes:end], golden[end:]),
	} {
		f.Add(seed, uint16(len(seed)/2), false)
	}
	pair := golden[headerBytes+frameHead+49 : end-crcBytes]
	for _, seed := range [][]byte{nil, pair, slices.Concat(pair, pair), pair[:20], []byte("\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01")} {
		f.Add(seed, uint16(len(seed)), true)
	}
	f.Fuzz(func(t *testing.T, stream []byte, cut uint16, sealed bool) {
		if sealed {
			stream = sealRows(golden, stream)
		}
		checkParserMemory(t, stream)
		s := openOn(t, vfs.NewMem())
		defer closeStore(t, s)
		at := min(int(cut), len(stream))
		_, err := s.Stage(5, io.MultiReader(bytes.NewReader(stream[:at]), bytes.NewReader(stream[at:])))
		if staged := s.staged(5) != nil; staged != (err == nil) {
			t.Errorf("staged is %v after %v", staged, err)
		}
		if err != nil {
			if names := listStage(t, s); len(names) != 0 || !errors.Is(err, errStream) {
				t.Errorf("%v, and %q is left", err, names)
			}
			return
		}
		if err := s.Restore(5); err != nil {
			t.Fatal(err)
		}
		if got := streamed(t, dataOf(t, s, 5)); !bytes.Equal(got, stream) && !sameRows(t, got, stream) {
			t.Errorf("went in as\n%x, came out as\n%x", stream, got)
		}
	})
}

// sealRows makes a stream of the record of the golden one and of rows.
func sealRows(golden, rows []byte) []byte {
	record := golden[headerBytes+frameHead:][:49]
	stream := append(slices.Clone(golden[:headerBytes]), reseal(frameBlock, slices.Concat(record, rows))...)
	count := uint64(1)
	for d := codec.NewDecoder(rows); d.Left() > 0 && d.Err() == nil; count++ {
		d.Bytes()
		d.Bytes()
	}
	end := binary.BigEndian.AppendUint64(nil, count)
	end = binary.BigEndian.AppendUint64(end, xxhash.Sum64(stream))
	return append(stream, reseal(frameEnd, end)...)
}

// parse reads a stream of shard 5.
func parse(stream []byte, row func(key, value []byte) error) error {
	p := parser{from: bytes.NewReader(stream), shard: 5, row: row}
	if err := p.header(); err != nil {
		return err
	}
	return p.body(func(block func() error) error { return block() })
}

// checkParserMemory parses a stream and compares what that allocated with what
// arrived.
func checkParserMemory(t *testing.T, stream []byte) {
	const slack = 256 << 10 // the parser itself, errors, other goroutines
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	err := parse(stream, func(key, value []byte) error { return nil })
	runtime.ReadMemStats(&after)
	if got, want := after.TotalAlloc-before.TotalAlloc, uint64(8*len(stream)+slack); got > want {
		t.Errorf("%d bytes of input (%v) took %d bytes of memory, want at most %d", len(stream), err, got, want)
	}
}

// sameRows reports whether two streams, which may be cut into other blocks, hold
// the same rows.
func sameRows(t *testing.T, a, b []byte) bool {
	t.Helper()
	var rows [2][]string
	for i, stream := range [][]byte{a, b} {
		err := parse(stream, func(key, value []byte) error {
			rows[i] = append(rows[i], fmt.Sprintf("%x = %x", key, value))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return slices.Equal(rows[0], rows[1])
}
