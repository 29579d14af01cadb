package status

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/loadname"
	"github.com/manykv/manykv/internal/health"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// View is the state of a cluster as reported by its nodes.
type View struct {
	Nodes  []Node  `json:"nodes"`
	Shards []Shard `json:"shards"`

	ClusterVersion int `json:"cluster_version"` // format version

	AtRisk []sharding.ZoneRisk `json:"zones_at_risk,omitempty"` // zones whose loss takes a majority

	Verdict Verdict `json:"verdict"`

	Loads      []loadname.Unfinished `json:"unfinished_loads,omitempty"` // set by FindLoads
	HeldBack   []kv.HeldBack         `json:"held_back,omitempty"`        // set by AddBuckets
	CacheReads []kv.CacheReads       `json:"cache_reads,omitempty"`      // set by AddBuckets

	health health.View    // the newest view that a node has reported
	m      *sharding.Map  // nil: unknown
	zones  sharding.Zones // zones of the nodes, as known to the cluster

	// NameBuckets sets these fields.
	largest   string          // a sentence that names the largest buckets
	overQuota []kv.BucketSize // the user's buckets that have reached their quotas

	bucketNames map[uint64]string // by ID; set by AddBuckets for the buckets that outgrow a node

	// HowToStart returns the sentence that tells the console's users how to start a node; nil: StartAdvice.
	HowToStart func(sharding.NodeID) string `json:"-"`

	binaryUnits bool // set in the copy that Console describes
}

// Node is the state of a node.
type Node struct {
	Node     sharding.NodeID `json:"node"`
	Addr     string          `json:"addr"`
	State    string          `json:"state"` // as reported by the node, Unreachable or "unknown"
	Error    string          `json:"error,omitempty"`
	Version  string          `json:"version,omitempty"`
	Epoch    uint64          `json:"epoch"`
	Replicas int             `json:"replicas"`
	Leads    int             `json:"leads"`
	NoLeader int             `json:"no_leader"` // replicas that know no leader

	Storage      string `json:"storage,omitempty"` // identity of its data directory
	Leaving      bool   `json:"leaving,omitempty"` // it is being removed from the cluster
	Reason       string `json:"reason,omitempty"`  // what it waits for, or why it does not serve
	JournalBytes uint64 `json:"journal_bytes"`
	JournalLive  uint64 `json:"journal_live"` // bytes of the journal that are still needed
	StoreBytes   uint64 `json:"store_bytes"`
	MemoryBytes  uint64 `json:"memory_bytes"`
	MemoryLimit  uint64 `json:"memory_limit_bytes,omitempty"`
	Cache        *Cache `json:"cache,omitempty"` // nil if the node does not report it

	Disk   coordinator.DiskStatus  `json:"disk,omitzero"`
	Check  coordinator.CheckStatus `json:"check,omitzero"`
	Health health.Node             `json:"health,omitzero"` // the node's entry in the cluster's view of health

	Background coordinator.BackgroundStatus `json:"background,omitzero"`
	ExpiryAge  int64                        `json:"expiry_backlog_age_seconds,omitempty"` // how long the oldest due expiry has waited

	DiskFailing string `json:"disk_failing,omitempty"` // why its disk counts as failing

	Zone      string `json:"zone,omitempty"`       // its failure domain
	HoldsBack string `json:"holds_back,omitempty"` // why it holds back the cluster's next format version

	// Carriers are the transports of its calls and data, by node.
	Carriers map[sharding.NodeID]string `json:"carriers,omitempty"`
	blocked  []sharding.NodeID          // nodes reached by QUIC although both ends allow TCP

	failure string                  // Error in plain words
	report  *coordinator.NodeStatus // nil if it has not answered
	relayed bool                    // it has answered through a relay
	unasked bool                    // the client could not ask it

	directFailed, misaddressed bool // see client.Status, and addMisaddressed

	certificates
}

// Shard is the state of a shard.
type Shard struct {
	Shard    sharding.Shard  `json:"shard"`
	First    uint16          `json:"first_slot"`
	Last     uint16          `json:"last_slot"`
	Leader   sharding.NodeID `json:"leader"` // empty: none, or unknown
	Term     uint64          `json:"term"`
	Commit   *uint64         `json:"commit"` // the leader's; null if there is no leader, or it does not know yet
	Replicas []Replica       `json:"replicas"`
	Bytes    uint64          `json:"bytes,omitempty"` // size of its data on the disk of one node
	// Adding and Removing are the nodes of a move in progress.
	Adding   sharding.NodeID `json:"adding,omitempty"`
	Removing sharding.NodeID `json:"removing,omitempty"`
	// Child is the new shard that gets some of its slots, if it is splitting.
	Child sharding.Shard `json:"child,omitempty"`
	// NoSpace means that it refuses writes that add data, because disks are full.
	NoSpace bool `json:"no_space,omitempty"`
	// Reads and Writes are the keys per second that its replicas served in the last few seconds.
	Reads  uint64 `json:"reads_per_second,omitempty"`
	Writes uint64 `json:"writes_per_second,omitempty"`

	manySessions bool              // see coordinator.ShardStatus
	voters       []sharding.NodeID // the voters according to the leader; nil without a leader
}

// Replica is the state of a replica of a shard.
type Replica struct {
	Node     sharding.NodeID `json:"node"`
	Role     string          `json:"role"`               // as reported by the replica, Unreachable, "unknown" or "absent"
	Nonvoter bool            `json:"nonvoter,omitempty"` // it is catching up, or about to be removed
	Applied  uint64          `json:"applied"`
	Lag      *uint64         `json:"lag"` // the leader's commit minus applied; null if either is unknown
	Snapshot uint64          `json:"snapshot"`
	Reason   string          `json:"reason,omitempty"`         // why it is quarantined
	Received uint64          `json:"received_bytes,omitempty"` // how much of a snapshot has arrived

	// Lagging means that it votes, but could not acknowledge a write within about a second.
	Lagging bool `json:"lagging,omitempty"`
	// NeedsSnapshot means that it is lagging, and receives a snapshot or waits for one.
	NeedsSnapshot bool `json:"needs_snapshot,omitempty"`

	Damage *coordinator.Damage `json:"damage,omitempty"` // the replica's damage, until it is rebuilt

	votes        bool // whether it takes part in elections, as far as it knows
	healthy      bool // the result of coordinator.ShardStatus.HealthyVoter
	lagEstimated bool // Lagging is set, but not by its leader
}

// Unreachable is the state of nodes, and the role of replicas, that do not answer.
const Unreachable = "unreachable"

const (
	serving = "serving"
	leader  = "leader"
	passive = "passive" // the role of a replica that only votes, because its disk is full
	absent  = "absent"  // the role of a replica that its node has not opened yet, or has dropped already
)

// Cluster is what a View needs of a client.Client.
type Cluster interface {
	Status(ctx context.Context) ([]client.Status, error)
	Nodes(ctx context.Context) (*sharding.Map, error)
}

// Take asks all nodes for their state. It fails if none answers.
func Take(ctx context.Context, c Cluster) (*View, error) {
	answers, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	m, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	return NewView(answers, m), nil
}

// NewView combines the nodes' answers with the map, which may be nil.
func NewView(answers []client.Status, m *sharding.Map) *View {
	v := &View{Nodes: []Node{}, Shards: []Shard{}, m: m}
	for i := range answers {
		v.Nodes = append(v.Nodes, newNode(&answers[i], m))
	}
	v.addShards()
	v.addCarriers()
	v.addVersions()
	v.addZones()
	v.addHealth()
	v.addUnknown()
	v.addMisaddressed()
	v.addVerdict()
	return v
}

// Map returns the cluster's map; nil if it is unknown. The caller must not change it.
func (v *View) Map() *sharding.Map { return v.m }

// Zones returns the zones of the nodes, as the cluster knows them. The caller must not change them.
func (v *View) Zones() sharding.Zones { return v.zones }

// reports yields the nodes that have answered, each with its report.
func (v *View) reports() iter.Seq2[*Node, *coordinator.NodeStatus] {
	return func(yield func(*Node, *coordinator.NodeStatus) bool) {
		for i := range v.Nodes {
			if n := &v.Nodes[i]; n.report != nil && !yield(n, n.report) {
				return
			}
		}
	}
}

// addShards fills in the shards from what each node reports about its replica.
func (v *View) addShards() {
	byShard := make(map[sharding.Shard]map[sharding.NodeID]*coordinator.ShardStatus)
	answered := make(map[sharding.NodeID]bool)
	for n, report := range v.reports() {
		answered[n.Node] = true
		for i := range report.Shards {
			replica := &report.Shards[i]
			if replica.Leader == "" {
				n.NoLeader++
			}
			if byShard[replica.Shard] == nil {
				byShard[replica.Shard] = make(map[sharding.NodeID]*coordinator.ShardStatus)
			}
			byShard[replica.Shard][n.Node] = replica
		}
	}
	for shard, replicas := range byShard {
		v.Shards = append(v.Shards, newShard(shard, replicas, answered))
	}
	if v.m != nil {
		for shard := range sharding.Shard(len(v.m.Groups) + 1) {
			// If one of its nodes has answered without it, the shard is newer than the answer.
			if g := v.m.Group(shard); byShard[shard] == nil && !slices.ContainsFunc(g.Replicas, func(id sharding.NodeID) bool { return answered[id] }) {
				v.Shards = append(v.Shards, unreachableShard(g))
			}
		}
	}
	slices.SortFunc(v.Shards, func(a, b Shard) int { return cmp.Compare(a.Shard, b.Shard) })
	leads := make(map[sharding.NodeID]int)
	for i := range v.Shards {
		s := &v.Shards[i]
		leads[s.Leader]++
		if v.m != nil && v.m.Group(s.Shard) != nil {
			g := v.m.Group(s.Shard)
			s.Adding = g.Adding
			s.Removing = g.Removing
			s.Child = g.Child
		}
	}
	for i := range v.Nodes {
		v.Nodes[i].Leads = leads[v.Nodes[i].Node]
	}
}

// shard returns the state of a shard; nil if it is unknown.
func (v *View) shard(shard sharding.Shard) *Shard {
	i, ok := slices.BinarySearchFunc(v.Shards, shard, func(s Shard, want sharding.Shard) int { return cmp.Compare(s.Shard, want) })
	if !ok {
		return nil
	}
	return &v.Shards[i]
}

// Node returns the state of a node; nil if it is unknown.
func (v *View) Node(id sharding.NodeID) *Node {
	for i := range v.Nodes {
		if v.Nodes[i].Node == id {
			return &v.Nodes[i]
		}
	}
	return nil
}

func newNode(s *client.Status, m *sharding.Map) Node {
	n := Node{Node: s.Node, Addr: s.Addr, State: Unreachable, report: s.Status, relayed: s.Relayed, directFailed: s.DirectFailed, unasked: s.Unknown}
	if m != nil {
		if known, ok := m.Node(s.Node); ok {
			n.Leaving = known.Leaving
		}
	}
	if s.Err != nil {
		// Omit what the message already says: which node it is, and that there is no answer.
		n.Error = strings.TrimPrefix(strings.TrimPrefix(s.Err.Error(), fmt.Sprintf("transport: node %s: ", s.Node)), "not sent: ")
		plain, _ := transport.Describe(s.Err)
		n.failure = cmp.Or(plain, n.Error)
	}
	if is := s.Status; is != nil {
		n.State = is.State
		n.Version = is.Version
		n.Epoch = is.Epoch
		n.Replicas = len(is.Shards)
		n.Storage = is.Storage
		n.Reason = is.Reason
		n.Zone = is.Zone
		n.JournalBytes = is.JournalBytes
		n.JournalLive = is.JournalLive
		n.StoreBytes = is.StoreBytes
		n.MemoryBytes = is.MemoryBytes
		n.MemoryLimit = is.MemoryLimit
		n.Cache = newCache(is.Cache)
		n.Background, n.ExpiryAge = is.Background, is.ExpiryAge
		n.Disk = is.Disk
		n.DiskFailing = is.DiskFailing
		n.Check = is.Check
		n.certificates = newCertificates(is, time.Now())
	}
	return n
}

// newShard combines the replicas of a shard.
func newShard(shard sharding.Shard, replicas map[sharding.NodeID]*coordinator.ShardStatus, answered map[sharding.NodeID]bool) Shard {
	s := Shard{Shard: shard}
	s.addLeader(replicas)
	members := make(map[sharding.NodeID]bool) // true: a non-voter
	for node, r := range replicas {
		s.Bytes = max(s.Bytes, r.Bytes)
		s.Reads = s.Reads + r.Reads
		s.Writes = s.Writes + r.Writes
		if s.Leader == "" {
			s.Term = max(s.Term, r.Term)
			s.First = r.First
			s.Last = r.LastSlot
		}
		if _, known := members[node]; !known {
			members[node] = false // also one unknown to its leader
		}
		if s.Leader == "" || s.Leader == node {
			for _, voter := range r.Voters {
				members[voter] = false
			}
			for _, nonvoter := range r.Nonvoters {
				members[nonvoter] = true
			}
		}
	}
	for _, node := range slices.Sorted(maps.Keys(members)) {
		r, ok := replicas[node]
		if !ok {
			role := Unreachable
			if answered[node] {
				role = absent
			}
			s.Replicas = append(s.Replicas, Replica{Node: node, Role: role, Nonvoter: members[node]})
			continue
		}
		s.manySessions = s.manySessions || r.ManySessions
		replica := Replica{
			Node: node, Role: r.Role, Nonvoter: members[node] || r.Voteless, Applied: r.Applied, Snapshot: r.Snapshot,
			Reason: r.Reason, Received: r.Received, Damage: r.Damage, healthy: r.HealthyVoter(),
			votes: !r.Voteless && (r.Damage == nil || !r.Damage.Log && r.Term > 0), // older nodes only omit the term
		}
		if s.Commit != nil && r.Reason == "" {
			// The nodes answer at different times: a replica may be ahead of
			// its leader's earlier answer.
			replica.Lag = new(*s.Commit - min(*s.Commit, r.Applied))
		}
		s.Replicas = append(s.Replicas, replica)
	}
	if s.Leader != "" {
		s.addLag(replicas[s.Leader].Followers)
	}
	return s
}

// addLeader fills in what the leader reports. If two replicas claim to lead, the later term wins.
func (s *Shard) addLeader(replicas map[sharding.NodeID]*coordinator.ShardStatus) {
	for node, r := range replicas {
		if r.Role == leader && (s.Leader == "" || r.Term > s.Term) {
			s.Leader = node
			s.Term = r.Term
			s.Commit = nil
			s.NoSpace = r.NoSpace
			s.voters = r.Voters
			if r.Commit > 0 { // 0: raft does not know the commit index yet
				s.Commit = &r.Commit
			}
			s.First, s.Last = r.First, r.LastSlot
		}
	}
}

// unreachableShard returns the state of a shard none of whose nodes answers.
func unreachableShard(g *sharding.Group) Shard {
	s := Shard{Shard: g.Shard}
	if g.Shard != sharding.Meta { // its range holds marks, not slots
		s.First, s.Last = g.Range.First, g.Range.Last
	}
	for _, node := range slices.Sorted(slices.Values(g.Replicas)) {
		s.Replicas = append(s.Replicas, Replica{Node: node, Role: Unreachable})
	}
	return s
}

func (s *Shard) splitting() bool { return s.Child != sharding.Meta }

func (s *Shard) moving() bool { return s.Adding != "" || s.Removing != "" }

func (s *Shard) move() string {
	return "the move of " + sharding.Move{Shard: s.Shard, Adding: s.Adding, Removing: s.Removing}.String()
}

// Unreachable returns the nodes that have not answered, including those that could not be asked.
func (v *View) Unreachable() (nodes []sharding.NodeID) {
	for _, n := range v.Nodes {
		if n.silent() {
			nodes = append(nodes, n.Node)
		}
	}
	return nodes
}
