package fsm

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/manykv/manykv/fsm/internal/apply"
	"github.com/manykv/manykv/fsm/internal/layout"
	"github.com/manykv/manykv/fsm/internal/pebblerow"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func TestSessions(t *testing.T) { runScripts(t, "testdata/sessions") }
func TestSplit(t *testing.T)    { runScripts(t, "testdata/split") }

// runScripts runs the scripts in a directory; testdata/README.md has their language. The results must not depend on
// how entries are divided into calls of Apply, or on restarts, so each script runs in three modes.
func runScripts(t *testing.T, dir string) {
	datadriven.Walk(t, dir, func(t *testing.T, path string) {
		for _, mode := range []string{"together", "singly", "restarts"} {
			t.Run(mode, func(t *testing.T) {
				s := &script{mode: mode, fs: vfs.NewMem()}
				s.store = openOn(t, s.fs)
				defer func() { closeStore(t, s.store) }()
				datadriven.RunTest(t, path, s.run)
			})
		}
	})
}

type script struct {
	mode  string
	fs    vfs.FS
	store *Store
}

func (s *script) run(t *testing.T, td *datadriven.TestData) string {
	var out strings.Builder
	args := parseArgs(t, td.CmdArgs)
	shard := sharding.Shard(args.number("shard", 1))
	d := dataOf(t, s.store, shard)
	switch td.Cmd {
	case "apply":
		first := d.Position().Index + 1
		for i, r := range s.apply(t, shard, first, td.Input) {
			fmt.Fprintf(&out, "%d: %s\n", first+uint64(i), describeResult(r))
		}
	case "get":
		if err := d.Get(1, args.keys, ignore); err != nil {
			return describeResult(Result{Err: err})
		}
		return strings.Join(look(t, d, 1, args.keys...), " ")
	case "list":
		page, err := d.List(t.Context(), &Listing{Bucket: 1, MaxKeys: 10, MaxBytes: 1000})
		if err != nil {
			return err.Error()
		}
		fmt.Fprintf(&out, "keys=%d next=%#x", len(page.Keys), page.Next)
	case "state":
		p := d.Position()
		fmt.Fprintf(&out, "index=%d term=%d lead-term=%d time=%d slots=%d-%d\n", p.Index, p.Term, p.LeadTerm, d.Time(), d.Slots().First, d.Slots().Last)
		for _, c := range d.Children() {
			fmt.Fprintf(&out, "child=%d slots=%d-%d born=%d servers=%s\n", c.Shard, c.Slots.First, c.Slots.Last, c.Born, c.Servers)
		}
	case "sessions":
		err := errors.Join(d.Drain(), layout.Each(pebblerow.Scan(s.store.db), layout.NumberedKey(shard, layout.TagSession), func(client, row []byte) error {
			stored, err := apply.DecodeSession(row)
			fmt.Fprintf(&out, "client=%d time=%d index=%d acked=%d open-calls=%d\n",
				binary.BigEndian.Uint64(client), stored.Last, stored.Index, stored.Acked, len(stored.Calls))
			return err
		}))
		if err != nil {
			return err.Error()
		}
	default:
		td.Fatalf(t, "unknown directive %q", td.Cmd)
	}
	return out.String()
}

// apply applies an entry for each line, from the index first on.
func (s *script) apply(t *testing.T, shard sharding.Shard, first uint64, lines string) (results []Result) {
	var entries []Entry
	for line := range strings.Lines(lines) {
		line, _, _ = strings.Cut(line, "#")
		name, words, err := datadriven.ParseLine(line)
		if err != nil {
			t.Fatal(err)
		}
		args := parseArgs(t, words)
		command := args.command(name)
		command = command[:len(command)-int(args.number("cut", 0))]
		entries = append(entries, Entry{Index: first + uint64(len(entries)), Term: 7, Time: args.number("time", 0), Command: command})
	}
	if s.mode == "together" {
		return dataOf(t, s.store, shard).Apply(entries)
	}
	for _, e := range entries {
		results = append(results, dataOf(t, s.store, shard).Apply([]Entry{e})...)
		if s.mode == "restarts" {
			closeStore(t, s.store)
			s.store = openOn(t, s.fs)
		}
	}
	return results
}

// scriptArgs has the arguments of a line: keys with their values, and named numbers.
type scriptArgs struct {
	t       *testing.T
	keys    []string
	pairs   []kv.Pair
	numbers map[string]uint64
}

func parseArgs(t *testing.T, words []datadriven.CmdArg) *scriptArgs {
	keys := map[string]string{"low1": lower[0], "low2": lower[1], "low3": lower[2], "high1": upper[0], "high2": upper[1], "high3": upper[2]}
	a := &scriptArgs{t: t, numbers: make(map[string]uint64)}
	for _, w := range words {
		value := strings.Join(w.Vals, "")
		if key, ok := keys[w.Key]; ok {
			a.keys, a.pairs = append(a.keys, key), append(a.pairs, kv.Pair{Key: key, Value: []byte(value)})
			continue
		}
		n, err := strconv.ParseUint(value, 0, 64)
		if err != nil {
			t.Fatalf("%s: %v", w, err)
		}
		a.numbers[w.Key] = n
	}
	return a
}

func (a *scriptArgs) number(name string, otherwise uint64) uint64 {
	if n, ok := a.numbers[name]; ok {
		return n
	}
	return otherwise
}

func (a *scriptArgs) command(name string) []byte {
	n, bucket := a.numbers, a.number("bucket", 1)
	o := codec.Origin{Client: n["client"], Seq: n["call"], Acked: n["acked"], Entry: uint32(n["entry"])}
	switch name {
	case "lead":
		return codec.AppendLead(nil, uint16(n["first"]), uint16(a.number("last", sharding.Slots-1)))
	case "split":
		return codec.AppendSplit(nil, uint32(n["child"]), uint16(n["first"]), []byte("voters"))
	case "drop":
		return codec.AppendDrop(nil, bucket)
	case "set":
		return codec.AppendSet(nil, o, bucket, a.pairs)
	case "incr":
		return codec.AppendIncrement(nil, o, bucket, a.keys[0], int64(a.number("by", 1)))
	case "swap":
		return codec.AppendSwap(nil, o, bucket, n["version"], a.pairs[0])
	case "remove":
		var changes []kv.Change
		for _, key := range a.keys {
			changes = append(changes, kv.Change{Key: key, Do: kv.ChangeDelete})
		}
		return codec.AppendChange(nil, o, bucket, changes)
	}
	a.t.Fatalf("unknown command %q", name)
	return nil
}

// describeResult returns "ok" or the class of the error, and the value unless it is 0.
func describeResult(r Result) string {
	text := "ok"
	if r.Err != nil {
		text = r.Err.Error()
	}
	for name, class := range map[string]error{
		"not owner": ErrNotOwner, "forgotten": ErrForgotten, "out of order": ErrOutOfOrder,
		"invalid": kv.ErrInvalid, "conflict": kv.ErrConflict, "no such bucket": kv.ErrNoSuchStore,
	} {
		if errors.Is(r.Err, class) {
			text = name
		}
	}
	if r.Value != 0 {
		text += fmt.Sprint(" ", r.Value)
	}
	return text
}
