package replica

import (
	"runtime"
	"testing"
	"time"

	"github.com/manykv/manykv/sharding"
)

func setOf(replicas ...*Replica) *Set {
	s, byShard := new(Set), make(map[sharding.Shard]*Replica)
	for i, r := range replicas {
		byShard[sharding.Shard(i+1)] = r
	}
	s.replicas.Store(&byShard)
	return s
}

func TestABacklogOfExpiriesPausesOnlyForClients(t *testing.T) {
	serving := new(Replica)
	replicas := []*Replica{serving}
	for range runtime.GOMAXPROCS(0) {
		r := new(Replica)
		r.sweeping.Store(true)
		replicas = append(replicas, r)
	}
	s := setOf(replicas...)
	if got := s.backlogPause(); got != 0 {
		t.Errorf("without clients, a round pauses %v times as long as it took, want 0", got)
	}
	serving.load.sample(time.Unix(0, 0))
	serving.CountRead(1)
	serving.load.sample(time.Unix(1, 0))
	if got := s.backlogPause(); got != 7 {
		t.Errorf("with a client and a backlog for each core, a round pauses %v times as long as it took, want 7", got)
	}
	s.cfg.DiskLow = func() bool { return true }
	if got := s.backlogPause(); got != 0 {
		t.Errorf("on a low disk, a round pauses %v times as long as it took, want 0", got)
	}
}
