package datadir

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"testing"
	"testing/fstest"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

const (
	imageEntries = 24
	imageVoters  = 8 // shards with votes, whose notes fill several pages
)

// stores is everything that a node opens in its directory.
type stores struct {
	dir       *Dir
	logs      *raftlog.Log
	processes *Processes
	votes     *raftlog.Votes
	store     *fsm.Store
	data      *fsm.Data
}

// withStores opens a directory in the same order as a node.
func withStores(dir, logStore string, use func(s *stores) error) (err error) {
	var s stores
	ignore := func(error) {} // later calls return the error too
	if s.dir, err = Open(dir, "n1"); err != nil {
		return err
	}
	defer s.dir.Close()
	_ = fsm.RemoveLeftovers(s.dir.Path(StoreDir)) // as on a full disk
	if s.logs, err = raftlog.Open(raftlog.Config{Dir: dir, Store: logStore, JournalBytes: 8 << 20, Fatal: ignore}); err != nil {
		return err
	}
	defer s.logs.Close()
	if s.processes, err = s.dir.StartProcess(s.logs.LastRecord(), ignore); err != nil {
		return err
	}
	defer s.processes.Close()
	if s.votes, err = raftlog.OpenVotes(raftlog.VotesConfig{Path: s.dir.Path(VotesFile), Fatal: ignore}); err != nil {
		return err
	}
	defer s.votes.Close()
	if s.store, err = fsm.Open(fsm.Config{Dir: s.dir.Path(StoreDir), Fatal: ignore}); err != nil {
		return err
	}
	defer s.store.Close()
	if s.data, err = s.store.Data(1); err != nil {
		return err
	}
	return use(&s)
}

// fill writes two tables, a journal of two segments that has lost its first records, and votes.
func (s *stores) fill(t *testing.T) {
	testkit.Must(t, s.dir.Update(func(id *Identity) error {
		id.Founded, id.Promise = true, &Founding{}
		return nil
	}))
	s.processes.Accept("n2", Lineage{{Number: 3, ID: 4, Record: 5}})
	log := s.logs.Shard(1)
	for i := uint64(1); i <= imageEntries; i++ {
		pair := kv.Pair{Key: fmt.Sprint(i), Value: fmt.Append(nil, "value ", i)}
		e := &raft.Log{Index: i, Term: 1, Data: codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{pair})}
		switch i {
		case 1:
			e.Data = codec.AppendLead(nil, 0, sharding.Slots-1)
		case 6:
			testkit.Must(t, log.DeleteRange(1, 3))
			_, err := s.logs.Reclaim(math.MaxInt64)
			testkit.Must(t, err)
		case 10:
			e.Type, e.Data = raft.LogNoop, make([]byte, 1<<20)
		}
		testkit.Must(t, log.StoreLog(e))
		testkit.Must(t, s.data.Apply([]fsm.Entry{EntryOf(e)})[0].Err)
		if i == imageEntries/2 {
			testkit.Must(t, s.store.Flush())
		}
	}
	for shard := range uint32(imageVoters) {
		votes := s.votes.Shard(shard)
		testkit.Must(t, errors.Join(
			votes.Set(KeySnapshot, make([]byte, 600)), votes.SetUint64(CurrentTerm, 7),
			votes.SetUint64([]byte("LastVoteTerm"), 7), votes.Set([]byte("LastVoteCand"), []byte("n2")),
		))
	}
}

// lostEntry is the answer for the one entry that the log has reported as lost since it was opened.
const lostEntry = "lost"

// answers reads everything that fill has written. Data that is simply absent is not an error.
func (s *stores) answers() (all []string, err error) {
	add := func(values ...any) { all = append(all, fmt.Sprintln(values...)) }
	id := s.dir.Identity()
	add("identity", id.Storage, id.ResetKey, id.Version, id.Founded, s.processes.Saved("n2"))
	for shard := range uint32(imageVoters) {
		for _, key := range [][]byte{KeySnapshot, CurrentTerm, []byte("LastVoteCand")} {
			value, err := s.votes.Shard(shard).Get(key)
			if err != nil && !IsNotFound(err) {
				return nil, err
			}
			add(string(key), shard, crc32.ChecksumIEEE(value))
		}
	}
	var keys []string
	lost, _ := s.logs.Shard(1).Lost()
	for i := uint64(1); i <= imageEntries; i++ {
		var e raft.Log
		switch err := s.logs.Shard(1).GetLog(i, &e); {
		case i == lost && errors.Is(err, raftlog.ErrLost):
			all = append(all, lostEntry)
		case err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, raftlog.ErrLost):
			add("entry", e.Index, e.Term, e.Type, crc32.ChecksumIEEE(e.Data))
		default:
			return nil, err
		}
		keys = append(keys, fmt.Sprint(i))
	}
	add("position", s.data.Position())
	err = s.data.Get(1, keys, func(i int, p fsm.Pair) error {
		add("pair", keys[i], p.Version, string(p.Value))
		return nil
	})
	if errors.Is(err, fsm.ErrNotOwner) { // the store is empty
		err = nil
	}
	return all, err
}

// image is an intact data directory, and what a node reads from it.
type image struct {
	logStore string
	files    fstest.MapFS
	answers  []string
}

func newImages(t *testing.T) (images []image) {
	for _, logStore := range []string{raftlog.StoreWAL, raftlog.StoreBolt} {
		im, dir := image{logStore: logStore}, t.TempDir()
		testkit.Must(t, withStores(dir, logStore, func(s *stores) (err error) {
			s.fill(t)
			testkit.Must(t, s.processes.Save())
			im.answers, err = s.answers()
			return err
		}))
		im.files = filesIn(t, dir)
		testkit.Must(t, im.check(t, "no damage", im.files))
		images = append(images, im)
	}
	return images
}

func filesIn(t *testing.T, dir string) fstest.MapFS {
	files, root := make(fstest.MapFS), os.DirFS(dir)
	testkit.Must(t, fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[name] = new(fstest.MapFile)
			files[name].Data, err = fs.ReadFile(root, name)
		}
		return err
	}))
	return files
}

// check opens a damaged copy of the image. Either all answers must be right, or it must report an
// error, which check returns, and keep all segments and tables.
func (im image) check(t *testing.T, damage string, files fstest.MapFS) (reported error) {
	t.Helper()
	dir := t.TempDir()
	testkit.Must(t, os.CopyFS(dir, files))
	reported = withStores(dir, im.logStore, func(s *stores) error {
		got, err := s.answers()
		for i := 0; i < len(got) && err == nil; i++ {
			if got[i] != im.answers[i] && got[i] != lostEntry {
				t.Errorf("%s, %s: got %q, want %q or an error", im.logStore, damage, got[i], im.answers[i])
				break
			}
		}
		_, lost := s.logs.Shard(1).Lost()
		return errors.Join(err, lost)
	})
	if reported == nil {
		return nil
	}
	left := filesIn(t, dir)
	for name, file := range files {
		hasData := path.Ext(name) == ".wal" || path.Ext(name) == ".sst"
		if hasData && (left[name] == nil || !bytes.Equal(left[name].Data, file.Data)) {
			t.Errorf("%s, %s: %s was deleted or changed; the error is: %v", im.logStore, damage, name, reported)
		}
	}
	return reported
}

// usedOffset chooses a byte in a word that is not zero. It prefers the places that have the
// structure of a file: the beginnings of pages, and the end.
func usedOffset(rng *rand.Rand, data []byte) int {
	const word, page, edge = 8, 4096, 96
	aim, end := rng.IntN(4), len(bytes.TrimRight(data, "\x00"))
	var words []int
	for at := 0; at < end; at += word {
		wanted := aim > 1 || aim == 0 && at%page < edge || aim == 1 && at >= end-edge
		if wanted && len(bytes.TrimRight(data[at:min(at+word, end)], "\x00")) > 0 {
			words = append(words, at)
		}
	}
	return min(words[rng.IntN(len(words))]+rng.IntN(word), len(data)-1)
}

// TestSimFlippedBits flips one bit in each file of a data directory in turn, with both log stores.
func TestSimFlippedBits(t *testing.T) {
	testkit.SkipIfShort(t)
	images := newImages(t)
	sim.Run(t, 3, nil, func(t *testing.T, s *sim.Seed) {
		for _, im := range images {
			for _, name := range slices.Sorted(maps.Keys(im.files)) {
				data, rng := bytes.Clone(im.files[name].Data), s.Source(im.logStore+name)
				if len(data) == 0 {
					continue
				}
				at, bit := usedOffset(rng, data), rng.IntN(8)
				data[at] ^= 1 << bit
				files := maps.Clone(im.files)
				files[name] = &fstest.MapFile{Data: data}
				damage := fmt.Sprintf("bit %d of byte %d of %s", bit, at, name)
				s.Note("%s, %s", im.logStore, damage)
				_ = im.check(t, damage, files)
			}
		}
	})
}

func TestLostFilesAreHarmlessOrReported(t *testing.T) {
	testkit.SkipIfShort(t)
	for _, im := range newImages(t) {
		for name, file := range im.files {
			files := maps.Clone(im.files)
			if len(file.Data) > 0 {
				files[name] = new(fstest.MapFile)
				t.Log(name, "is empty:", im.check(t, name+" is empty", files))
			}
			if name != processFile { // the oldest released versions write none
				delete(files, name)
				t.Log(name, "is missing:", im.check(t, name+" is missing", files))
			}
		}
	}
}
