package requests

import (
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// refusal returns the answer for a refused part, for which nothing was done.
func refusal(code kv.Code, why error) wire.PartAnswer {
	return wire.PartAnswer{Verdict: wire.Verdict{Status: wire.StatusRefused, Code: code, Detail: why.Error()}}
}

// refuseAll gives every part the same answer.
func refuseAll(q *wire.Request, m *sharding.Map, v wire.Verdict) []byte {
	w := wire.NewAnswer(takeAnswerBuffer(), m, len(q.Parts))
	for i := range q.Parts {
		w.Part(&wire.PartAnswer{Shard: q.Parts[i].Shard, Verdict: v})
	}
	return w.Bytes()
}

// notLeader returns the answer for a part whose shard this node cannot serve.
func (s *Server) notLeader(r Replica) wire.PartAnswer {
	s.cfg.Redirected()
	a := wire.PartAnswer{Verdict: wire.Verdict{Status: wire.StatusNotLeader}}
	if r != nil {
		a.Shard, a.Leader = r.Shard(), r.Leader()
	}
	return a
}
