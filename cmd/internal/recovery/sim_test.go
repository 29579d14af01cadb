package recovery

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/sim"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// slow is the node that lags behind most often. Recoveries are hardest if it is the only undamaged one.
const slow = 0

// TestSimRecovery recovers from random histories, in which nodes are lost and files are damaged. A shard that is
// called complete has every acknowledged write, and any shard has those of its undamaged replicas.
func TestSimRecovery(t *testing.T) {
	testkit.Slow(t)
	sim.Run(t, 4, []uint64{35}, func(t *testing.T, seed *sim.Seed) {
		r := seed.Source("history")
		c := newSimCluster(t, 3+r.IntN(2))
		if r.IntN(8) > 0 {
			c.fill()
		}
		for range 3 + r.IntN(1<<(2+r.IntN(4))) {
			c.randomStep(r)
		}
		c.crash(r.IntN(2) == 0)
		dirs, undamaged := c.disaster(r)
		p := examineUsable(t, dirs)
		if p == nil {
			return
		}
		for s, writes := range c.missing(p) {
			for _, w := range writes {
				if i := slices.IndexFunc(undamaged, func(n *simNode) bool { return c.holds(n, w) }); i >= 0 {
					t.Errorf("shard %d lacks %v, which %s has: %+v", s, w, undamaged[i].dir, p.Shards[s])
				}
			}
		}
		for _, s := range p.Shards[1:] {
			if len(undamaged) == len(c.nodes) && !s.Complete {
				t.Errorf("got %+v, want it complete, since nothing is lost or damaged", s)
			}
		}
	})
}

// disaster loses and damages directories. It returns those that are left, and the undamaged nodes.
func (c *simCluster) disaster(r *rand.Rand) (dirs []string, undamaged []*simNode) {
	harmless, lost := r.IntN(10) == 0, 1+r.IntN(2)
	for i, n := range c.nodes {
		switch {
		case harmless:
			undamaged = append(undamaged, n)
		case i == lost || r.IntN(10) == 0:
			continue
		case i == slow && r.IntN(8) > 0 || r.IntN(4) == 0:
			undamaged = append(undamaged, n)
		default:
			damageRandomly(c.t, r, n.dir)
		}
		dirs = append(dirs, n.dir)
	}
	if r.IntN(4) == 0 {
		slices.Reverse(dirs)
	}
	return dirs, undamaged
}

// randomStep lets something happen to a shard. One of its voters misses that, mostly the slow node.
func (c *simCluster) randomStep(r *rand.Rand) {
	const maxShards = 6
	s := c.shards[max(1+r.IntN(len(c.shards)-1), 1+r.IntN(len(c.shards)-1))] // young shards are more interesting
	node, misses := r.IntN(len(c.nodes)), s.voters[r.IntN(len(s.voters))]
	if slices.Contains(s.voters, slow) && r.IntN(4) > 0 {
		misses = slow
	}
	majority, votes := without(s.voters, misses), slices.Contains(s.voters, node)
	switch step := r.IntN(16); {
	case (step < 3 || len(c.shards) == 2 && step > 10) && len(c.shards) <= maxShards:
		if step == 0 { // another leader has proposed the split at the same index
			c.fail(s.number, misses, c.stray(s.number), c.splitCommand(s.number))
			c.write(s.number, majority...)
		}
		command := c.splitCommand(s.number)
		child := c.split(s.number, majority...)
		if r.IntN(4) > 0 {
			c.catchUp(misses, s.number)
		}
		if r.IntN(4) > 0 {
			c.write(child, majority...)
		}
		if step == 1 { // the split is repeated
			c.commit(s.number, raft.LogCommand, command, majority)
		}
	case step == 3:
		c.flush(node)
	case step == 4:
		c.compact(node, s.number, 1+r.Uint64N(4))
	case step == 5:
		c.fail(s.number, misses, c.stray(s.number), nil)
	case step == 6:
		c.catchUp(misses, s.number)
	case step < 10 && !votes:
		from := s.voters[r.IntN(len(s.voters))]
		c.move(s.number, from, node, misses)
		if r.IntN(2) == 0 {
			c.drop(from, s.number)
		}
	case step == 10 && !slices.Contains(c.shards[1].voters, node):
		c.rejoin(node)
	default:
		c.write(s.number, majority...)
	}
}

// strayValue is the value of writes that are never committed.
const strayValue = "stray"

// stray returns a write for a leader that fails. It has one key in each half of a shard.
func (c *simCluster) stray(number sharding.Shard) []byte {
	slots := c.shards[number].slots
	var written []kv.Pair
	for i := 0; len(written) < 2; i++ {
		key := fmt.Sprint("stray-", i)
		if slot := sharding.SlotOf(sharding.HashString(1, key)); slots.Contains(slot) && (slot < slots.Middle()) == (len(written) == 0) {
			written = append(written, kv.Pair{Key: key, Value: []byte(strayValue)})
		}
	}
	return codec.AppendSet(nil, codec.Origin{}, 1, written)
}

// fill gives the founders tables of several blocks, so that damage can spare a replica's position, and trims
// their logs.
func (c *simCluster) fill() {
	ballast, random := pairs(64, "ballast"), rand.NewChaCha8([32]byte{})
	for i := range ballast {
		ballast[i].Value = make([]byte, 2<<10)
		random.Read(ballast[i].Value)
	}
	c.commit(1, raft.LogCommand, codec.AppendSet(nil, codec.Origin{}, 1, ballast), []int{n1, n2, n3})
	c.write(shard1, n1, n2, n3)
	for n := range 3 {
		c.compact(n, shard1, keepOneEntry)
	}
}

// holds reports whether a node's replica of the shard that owns a write's key has the write.
func (c *simCluster) holds(n *simNode, w simWrite) bool {
	slot := sharding.SlotOf(sharding.HashString(1, w.key))
	owner := c.shards[1+slices.IndexFunc(c.shards[1:], func(s *simShard) bool { return s.slots.Contains(slot) })]
	r := n.replicas[owner.number]
	return r.exists() && w.index <= r.logged // a child's indexes continue those of its parent
}

// damageRandomly damages the tables, the journal or the votes of a directory.
func damageRandomly(t *testing.T, r *rand.Rand, dir string) {
	switch r.IntN(6) {
	case 0:
		testkit.Must(t, os.Remove(filepath.Join(dir, "votes.db")))
	case 1:
		flipEach(t, filepath.Join(dir, "journal", "*.wal"), r.IntN)
	case 2:
		flipEach(t, filepath.Join(dir, "store", "*.sst"), r.IntN)
	default: // only pairs
		flip(t, filepath.Join(dir, "store", "*.sst"), 3+r.IntN(4))
	}
}

// flipEach damages a byte of each matching file. at gets the file's length without trailing zeros.
func flipEach(t *testing.T, pattern string, at func(used int) int) {
	files, err := filepath.Glob(pattern)
	testkit.Must(t, err)
	for _, name := range files {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		testkit.Must(t, err)
		content := make([]byte, 1<<20) // the rest of a segment is empty
		n, _ := f.Read(content)
		if used := len(bytes.TrimRight(content[:n], "\x00")); used > 0 {
			i := at(used)
			_, err = f.WriteAt([]byte{^content[i]}, int64(i))
			testkit.Must(t, err)
		}
		testkit.Must(t, f.Close())
	}
}

// examineUsable examines directories, and leaves out those that Examine rejects. It returns nil if the rest is
// not enough for a plan.
func examineUsable(t *testing.T, dirs []string) *Plan {
	for len(dirs) > 0 {
		p, err := Examine(t.Context(), dirs, Options{}, &Progress{})
		if err == nil {
			t.Cleanup(func() { testkit.Must(t, p.Close()) })
			return p
		}
		if strings.Contains(err.Error(), "it is unknown which slots") {
			break
		}
		i := slices.IndexFunc(dirs, func(dir string) bool { return strings.HasPrefix(err.Error(), dir+" cannot be used") })
		if i < 0 {
			t.Fatal(err)
		}
		dirs = slices.Delete(dirs, i, i+1)
	}
	return nil
}
