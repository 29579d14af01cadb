package watch

import (
	"errors"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// Shard numbers come from the network: from requests, and from nodes' answers.
func TestNobodyLeadsAShardThatDoesNotExist(t *testing.T) {
	router := routerOf(2)
	c := New(router, kv.Limits{})
	for _, s := range []sharding.Shard{3, 99999, 1<<32 - 1} {
		if leader := router.Leader(s); leader != "" {
			t.Errorf("%s leads shard %d", leader, s)
		}
		redirected, err := c.noteAnswer(&answer{node: "n1", parts: []wire.WatchedPart{{Shard: s, Verdict: wire.Verdict{Status: wire.StatusNotLeader, Leader: "n2"}}}})
		if redirected || err != nil {
			t.Errorf("an answer for shard %d: %v, %v, want it ignored", s, redirected, err)
		}
	}
}

// A node that cannot read times would refuse the same request forever.
func TestAReturnToAnOlderVersionEndsAWatch(t *testing.T) {
	_, err := New(routerOf(1), kv.Limits{}).noteAnswer(&answer{
		node: "n1", ask: &request{parts: []wire.WatchPart{{Shard: 1, After: 5, Time: 9}}},
		err: &transport.RemoteError{Code: transport.CodeMalformed},
	})
	if !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("got %v, want %v", err, kv.ErrInvalid)
	}
}
