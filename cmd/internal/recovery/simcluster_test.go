package recovery

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/numbering"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/raftlog"
	"github.com/manykv/manykv/sharding"
)

// simCluster writes the data directories that a history of a cluster would leave. It runs no Raft: the test
// says which nodes get an entry. A node's store has only what the node has flushed. Logs and votes are
// written when the cluster crashes.
type simCluster struct {
	t      *testing.T
	root   string
	nodes  []*simNode
	shards []*simShard // by number, nil for the meta group
	acked  []simWrite
}

// simWrite is an acknowledged write. Its value is its position in simCluster.acked.
type simWrite struct {
	key   string
	shard sharding.Shard
	index uint64
}

type simShard struct {
	number, parent   sharding.Shard
	slots            sharding.Range
	splitIndex, term uint64
	log              []*raft.Log // the committed entries after splitIndex
	first, voters    []int       // nodes
}

func (s *simShard) end() uint64 { return s.splitIndex + uint64(len(s.log)) }

// between returns the committed entries after one index, up to another.
func (s *simShard) between(after, last uint64) []*raft.Log {
	return s.log[after-s.splitIndex : last-s.splitIndex]
}

type simNode struct {
	*cluster.Member
	dir      string
	replicas map[sharding.Shard]*simReplica // a dropped replica is empty and joining
}

type simReplica struct {
	trimmed, logged uint64      // the log has the committed entries between these
	uncommitted     []*raft.Log // and then these
	flushed         uint64
	note            snapshotNote
	joining         bool
}

func (r *simReplica) exists() bool { return r != nil && r.logged > 0 }

// snapshotNote is the stored record of a replica's snapshot.
type snapshotNote struct {
	index, term uint64
	installed   bool
	configIndex uint64
	config      []byte
}

func (n snapshotNote) encode() []byte {
	b := []byte{1}
	for _, number := range []uint64{n.index, n.term, n.index} {
		b = binary.BigEndian.AppendUint64(b, number)
	}
	if n.config == nil {
		n.config = raft.EncodeConfiguration(raft.Configuration{})
	}
	return codec.AppendBytes(binary.BigEndian.AppendUint64(codec.AppendBool(b, n.installed), n.configIndex), n.config)
}

// newSimCluster founds a cluster with one data shard, on the nodes 0, 1 and 2.
func newSimCluster(t *testing.T, nodes int) *simCluster {
	c := &simCluster{t: t, root: t.TempDir()}
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		n := &simNode{dir: filepath.Join(c.root, name), replicas: make(map[sharding.Shard]*simReplica)}
		var err error
		n.Member, err = cluster.CreateMember(n.dir, sharding.NodeID(name), "127.0.0.1:7400")
		testkit.Must(t, err)
		c.nodes = append(c.nodes, n)
	}
	founders := []int{0, 1, 2}
	c.shards = []*simShard{nil, {number: 1, slots: sharding.Range{Last: sharding.Slots - 1}, term: 1, first: founders, voters: founders}}
	for _, n := range founders {
		c.nodes[n].replicas[1] = &simReplica{logged: 1}
	}
	c.commit(1, raft.LogConfiguration, c.config(founders), founders)
	c.shards[1].term++
	c.commit(1, raft.LogCommand, codec.AppendLead(nil, 0, sharding.Slots-1), founders)
	return c
}

func (c *simCluster) config(voters []int) []byte {
	var config raft.Configuration
	for _, n := range voters {
		id := fmt.Sprintf("%s@%016x", c.nodes[n].Node.ID, c.nodes[n].Node.Storage)
		config.Servers = append(config.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return raft.EncodeConfiguration(config)
}

// commit appends an entry that the given nodes acknowledge.
func (c *simCluster) commit(number sharding.Shard, kind raft.LogType, data []byte, on []int) {
	s := c.shards[number]
	for _, n := range on {
		c.open(n, number)
	}
	s.log = append(s.log, &raft.Log{Index: s.end() + 1, Term: s.term, Type: kind, Data: data})
	for _, n := range on {
		c.catchUp(n, number)
	}
}

// catchUp gives a node all committed entries of a shard.
func (c *simCluster) catchUp(n int, s sharding.Shard) {
	r := c.open(n, s)
	r.logged = c.shards[s].end()
	r.uncommitted = nil
	r.joining = false
}

// open returns a node's replica. A node without one applies the split if it can, or installs a snapshot.
func (c *simCluster) open(n int, number sharding.Shard) *simReplica {
	switch s := c.shards[number]; {
	case c.nodes[n].replicas[number].exists():
	case c.bears(n, s):
		if parent := c.open(n, s.parent); parent.logged < s.splitIndex {
			parent.logged, parent.uncommitted = s.splitIndex, nil
		}
		c.nodes[n].replicas[number] = &simReplica{trimmed: s.splitIndex, logged: s.splitIndex, note: c.note(s, s.splitIndex, true)}
	default:
		c.install(n, s)
	}
	return c.nodes[n].replicas[number]
}

// bears reports whether a node will get a child by applying its parent's log.
func (c *simCluster) bears(n int, child *simShard) bool {
	replicas := c.nodes[n].replicas
	if child.parent == sharding.Meta || replicas[child.number] != nil || !slices.Contains(child.first, n) {
		return false
	}
	if parent := replicas[child.parent]; parent.exists() {
		return parent.flushed < child.splitIndex
	}
	return c.bears(n, c.shards[child.parent])
}

// note returns the note of a snapshot up to an entry.
func (c *simCluster) note(s *simShard, index uint64, installed bool) snapshotNote {
	note := snapshotNote{index: index, term: 1, installed: installed, configIndex: s.splitIndex, config: c.config(s.first)}
	for _, e := range s.between(s.splitIndex, index) {
		note.term = e.Term
		if e.Type == raft.LogConfiguration {
			note.configIndex, note.config = e.Index, e.Data
		}
	}
	return note
}

// install gives a node a snapshot with all committed entries.
func (c *simCluster) install(n int, s *simShard) {
	leader := s.voters[slices.IndexFunc(s.voters, func(v int) bool {
		r := c.nodes[v].replicas[s.number]
		return r.exists() && r.logged == s.end()
	})]
	c.flush(leader)
	c.nodes[n].replicas[s.number] = &simReplica{joining: true}
	c.flush(n)
	data, err := c.nodes[leader].Store.Data(s.number)
	testkit.Must(c.t, err)
	stream, err := data.Stream()
	testkit.Must(c.t, err)
	_, err = c.nodes[n].Store.Stage(s.number, stream)
	testkit.Must(c.t, err)
	testkit.Must(c.t, stream.Close())
	testkit.Must(c.t, c.nodes[n].Store.Restore(s.number))
	c.nodes[n].replicas[s.number] = &simReplica{trimmed: s.end(), logged: s.end(), flushed: s.end(), note: c.note(s, s.end(), true), joining: true}
}

// flush makes a node apply and store the committed entries of all its logs.
func (c *simCluster) flush(n int) {
	node := c.nodes[n]
	for _, s := range c.shards[1:] {
		r := node.replicas[s.number]
		if !r.exists() {
			continue
		}
		data, err := node.Store.Data(s.number)
		testkit.Must(c.t, err)
		for _, l := range s.between(max(r.flushed, s.splitIndex), r.logged) {
			e := fsm.Entry{Index: l.Index, Term: l.Term}
			if l.Type == raft.LogCommand {
				e.Command = l.Data
			}
			if codec.KindOf(e.Command) == codec.KindSplit {
				number, _, _, _ := codec.DecodeSplit(e.Command)
				if child := c.shards[number]; c.bears(n, child) {
					c.open(n, child.number)
				}
				child := node.replicas[sharding.Shard(number)]
				e.Childless = !child.exists() || child.flushed > 0
			}
			testkit.Must(c.t, data.Apply([]fsm.Entry{e})[0].Err)
		}
		r.flushed = r.logged
	}
}

// compact makes a node take a snapshot of a shard, and keep some entries before it.
func (c *simCluster) compact(n int, s sharding.Shard, keep uint64) {
	c.flush(n)
	if r := c.nodes[n].replicas[s]; r.exists() && r.flushed > r.note.index {
		r.note, r.trimmed = c.note(c.shards[s], r.flushed, false), max(r.trimmed, r.flushed-min(r.flushed, keep))
	}
}

// write writes a few keys of a shard. Some of them have been written before.
func (c *simCluster) write(s sharding.Shard, on ...int) {
	var written []kv.Pair
	for i := len(c.acked) / 2; len(written) < 3; i++ {
		if key := fmt.Sprint("key-", i); c.shards[s].slots.Contains(sharding.SlotOf(sharding.HashString(1, key))) {
			written = append(written, kv.Pair{Key: key, Value: []byte(strconv.Itoa(len(c.acked)))})
			c.acked = append(c.acked, simWrite{key, s, c.shards[s].end() + 1})
		}
	}
	c.commit(s, raft.LogCommand, codec.AppendSet(nil, codec.Origin{}, 1, written), on)
}

// fail lets a leader append commands that no other node gets. The next leader has a higher term.
func (c *simCluster) fail(number sharding.Shard, leader int, commands ...[]byte) {
	c.catchUp(leader, number)
	s, r := c.shards[number], c.nodes[leader].replicas[number]
	for i, command := range commands {
		r.uncommitted = append(r.uncommitted, &raft.Log{Index: s.end() + uint64(i) + 1, Term: s.term, Data: command})
	}
	s.term++
}

// splitCommand returns the command of a shard's next split.
func (c *simCluster) splitCommand(s sharding.Shard) []byte {
	return codec.AppendSplit(nil, uint32(len(c.shards)), c.shards[s].slots.Middle(), c.config(c.shards[s].voters))
}

// split halves a shard. The given nodes apply the split and start the child, without a flush.
func (c *simCluster) split(number sharding.Shard, on ...int) sharding.Shard {
	s := c.shards[number]
	c.commit(number, raft.LogCommand, c.splitCommand(number), on)
	child := &simShard{
		number: sharding.Shard(len(c.shards)), parent: number, slots: sharding.Range{First: s.slots.Middle(), Last: s.slots.Last},
		splitIndex: s.end(), term: 2, first: s.voters, voters: s.voters,
	}
	s.slots.Last, c.shards = child.slots.First-1, append(c.shards, child)
	for _, n := range on {
		c.open(n, child.number)
	}
	return child.number
}

// move replaces a voter by another node. One of the old voters misses that.
func (c *simCluster) move(number sharding.Shard, from, to, misses int) {
	s := c.shards[number]
	c.open(to, number)
	for _, voters := range [][]int{append(slices.Clone(s.voters), to), append(without(s.voters, from), to)} {
		c.commit(number, raft.LogConfiguration, c.config(voters), without(voters, misses))
		s.voters = voters
	}
}

func without(nodes []int, n int) []int {
	return slices.DeleteFunc(slices.Clone(nodes), func(other int) bool { return other == n })
}

// drop removes the replica of a node that is no voter.
func (c *simCluster) drop(n int, s sharding.Shard) {
	c.flush(n)
	testkit.Must(c.t, c.nodes[n].Store.Drop(s))
	c.nodes[n].replicas[s] = &simReplica{joining: true}
}

// rejoin lets a node that is no voter begin to catch up with shard 1 again, from the log.
func (c *simCluster) rejoin(n int) {
	c.drop(n, 1)
	c.nodes[n].replicas[1].logged = 2
}

// crash stops all nodes. mapped says whether their maps have the splits.
func (c *simCluster) crash(mapped bool) {
	for _, n := range c.nodes {
		founded, err := sharding.Found(7, []sharding.Node{n.Node}, 1, 3)
		testkit.Must(c.t, err)
		table := founded
		for i := 2; mapped && i < len(c.shards); i++ {
			table, err = table.WithSplit(c.shards[i].parent, c.shards[i].slots.First)
			testkit.Must(c.t, err)
		}
		catalog, err := n.Store.Catalogue()
		testkit.Must(c.t, err)
		catalog.Apply([]fsm.Entry{{Index: 1, Term: 1}})
		testkit.Must(c.t, catalog.Refound(table, 1, map[uint64]string{1: "files"}))
		founded.Group(1).Replicas = []sharding.NodeID{"other"} // so that it gets no note
		testkit.Must(c.t, n.Complete(founded, n.Node, codec.NewestVersion, false))
		c.save(n)
	}
}

// save writes a node's logs and votes. The journal gets two records for each shard.
func (c *simCluster) save(n *simNode) {
	logs, err := raftlog.Open(raftlog.Config{Dir: n.dir, JournalBytes: cluster.MinJournalBytes})
	testkit.Must(c.t, err)
	votes, err := raftlog.OpenVotes(raftlog.VotesConfig{Path: filepath.Join(n.dir, "votes.db")})
	testkit.Must(c.t, err)
	for _, s := range c.shards[1:] {
		r := n.replicas[s.number]
		if r == nil {
			continue
		}
		status := uint64(0)
		if r.joining {
			status = 1
		}
		testkit.Must(c.t, votes.Shard(uint32(s.number)).SetUint64([]byte("Tenure"), status))
		if r.note.index > 0 {
			testkit.Must(c.t, votes.Shard(uint32(s.number)).Set([]byte("Snapshot"), r.note.encode()))
		}
		if r.exists() {
			entries := slices.Concat(s.between(r.trimmed, r.logged), r.uncommitted)
			testkit.Must(c.t, logs.Shard(uint32(s.number)).StoreLogs(entries[:len(entries)/2]))
			testkit.Must(c.t, logs.Shard(uint32(s.number)).StoreLogs(entries[len(entries)/2:]))
		}
	}
	testkit.Must(c.t, logs.Close())
	testkit.Must(c.t, votes.Close())
}

func (c *simCluster) dirs(nodes ...int) (dirs []string) {
	for _, n := range nodes {
		dirs = append(dirs, c.nodes[n].dir)
	}
	return dirs
}

// missing builds a new cluster, and returns the acknowledged writes that it lacks, by their shard there.
// It fails the test if that shard is called complete, or if a stray write keeps its version.
func (c *simCluster) missing(p *Plan) map[sharding.Shard][]simWrite {
	c.t.Helper()
	target := Target{Dir: filepath.Join(c.root, "new"), Cluster: "new", Nodes: []Node{{"n1", "127.0.0.1:7400"}}}
	testkit.Must(c.t, p.Build(c.t.Context(), target, &Progress{}))
	built, err := cluster.OpenStopped(target.data(target.Nodes[0]))
	testkit.Must(c.t, err)
	defer built.Close()
	values := make(map[string]int)
	for _, s := range p.Shards[1:] {
		data, err := built.Store.Data(s.Shard)
		testkit.Must(c.t, err)
		scan, err := data.Scan()
		testkit.Must(c.t, err)
		_, err = scan.From("", func(_ uint64, key []byte, pair fsm.Pair) bool {
			if owner := p.first.ShardOfKey(1, string(key)); owner != s.Shard {
				c.t.Errorf("shard %d has %s, which belongs to shard %d", s.Shard, key, owner)
			}
			if string(pair.Value) == strayValue && pair.Version < numbering.Leap/2 {
				c.t.Errorf("shard %d: %s was never committed, but keeps version %d", s.Shard, key, pair.Version)
			}
			values[string(key)], _ = strconv.Atoi(string(pair.Value))
			return true
		})
		testkit.Must(c.t, err)
		testkit.Must(c.t, scan.Close())
	}
	missing := make(map[sharding.Shard][]simWrite)
	for i, w := range c.acked {
		if value, ok := values[w.key]; !ok || value < i {
			s := p.first.ShardOfKey(1, w.key)
			missing[s] = append(missing[s], w)
		}
	}
	for s, writes := range missing {
		if p.Shards[s].Complete {
			c.t.Errorf("shard %d is called complete, but lacks %v: %+v", s, writes, p.Shards[s])
		}
	}
	return missing
}
