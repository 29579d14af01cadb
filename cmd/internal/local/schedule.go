package local

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/sharding"
)

// Faults selects a schedule of faults.
type Faults struct {
	Kinds []string // none: all that the cluster allows
	Seed  uint64
}

// The names of the kinds of faults.
const (
	faultKill        = "kill"
	faultPause       = "pause"
	faultPartition   = "partition"
	faultSlow        = "slow"
	faultLostAnswer  = "lost-answer"
	faultLostRequest = "lost-request"
	faultShard       = "shard"
	faultFullDisks   = "full-disks"
	faultDisconnect  = "disconnect"
)

// seconds is a range of durations.
type seconds struct{ min, max int }

// pick returns a duration in whole tenths of a second.
func (s seconds) pick(random *rand.Rand) time.Duration {
	tenths := 10*s.min + random.IntN(10*(s.max-s.min)+1)
	return time.Duration(tenths) * time.Second / 10
}

type faultKind struct {
	name       string
	lasts      seconds
	needsPeers bool
}

// faultKinds has all kinds. Some pauses and partitions outlast the 10 s after which calls time out.
var faultKinds = []faultKind{
	{name: faultKill, lasts: seconds{1, 5}},
	{name: faultPause, lasts: seconds{2, 15}},
	{name: faultPartition, lasts: seconds{2, 15}, needsPeers: true},
	{name: faultSlow, lasts: seconds{2, 5}, needsPeers: true},
	{name: faultLostAnswer, lasts: seconds{1, 2}},
	{name: faultLostRequest, lasts: seconds{1, 2}},
	{name: faultShard, lasts: seconds{1, 2}},
	{name: faultFullDisks, lasts: seconds{1, 2}},
	{name: faultDisconnect, lasts: seconds{1, 2}},
}

// quietTime separates two faults, so that programs make progress.
var quietTime = seconds{1, 3}

// Check returns an error if a kind does not exist.
func (f Faults) Check() error {
	var names []string
	for _, k := range faultKinds {
		names = append(names, k.name)
	}
	for _, name := range f.Kinds {
		if !slices.Contains(names, name) {
			return exitcode.Usagef("--fault-kinds %q, want any of %s", name, strings.Join(names, ", "))
		}
	}
	return nil
}

// scheduledFault is one fault. Its kind decides whether the node or the shard matters.
type scheduledFault struct {
	kind         string
	node         int
	shard        sharding.Shard
	after, lasts time.Duration
}

// schedule is an endless sequence of faults. Each round injects every kind once, so even a short run covers them all.
type schedule struct {
	random *rand.Rand
	nodes  int
	kinds  []faultKind
	round  []int // the indexes of the kinds that are left in this round
}

func newSchedule(f Faults, nodes int) (*schedule, error) {
	s := &schedule{random: rand.New(rand.NewPCG(f.Seed, 0)), nodes: nodes}
	for _, k := range faultKinds {
		named, possible := slices.Contains(f.Kinds, k.name), nodes > 1 || !k.needsPeers
		if named && !possible {
			return nil, exitcode.Usagef("--fault-kinds %s needs at least 2 nodes, but the cluster has 1", k.name)
		}
		if named || possible && len(f.Kinds) == 0 {
			s.kinds = append(s.kinds, k)
		}
	}
	return s, nil
}

func (s *schedule) next(shards int) scheduledFault {
	if len(s.round) == 0 {
		s.round = s.random.Perm(len(s.kinds))
	}
	k := s.kinds[s.round[0]]
	s.round = s.round[1:]
	return scheduledFault{
		kind:  k.name,
		node:  s.random.IntN(s.nodes),
		shard: sharding.Shard(1 + s.random.IntN(shards)),
		after: quietTime.pick(s.random),
		lasts: k.lasts.pick(s.random),
	}
}
