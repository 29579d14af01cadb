package fault

import (
	"context"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// Real clusters produce these copies only by chance. Package kvtest has the other tests.
func TestALostAnswerWaitsForTheCopyThatCounts(t *testing.T) {
	in := NewInjector()
	in.loseNext(&loss{Message: Answer, Attempts: 1})
	command := codec.AppendDelete(nil, codec.Origin{Client: 1, Seq: 1}, 1, []string{"k"})
	part := &wire.Part{Shard: 1, Commands: [][]byte{command, command}}
	applied, deposed := wire.Result{Outcome: kv.OutcomeApplied}, wire.Result{Code: kv.CodeUnknown}
	late, cancel := context.WithCancel(t.Context())
	cancel()
	send := func(ctx context.Context, story string, want kv.Code, results ...wire.Result) {
		wait, err := in.Propose(ctx, 1, part, func() (Wait, error) {
			return func(context.Context) []wire.Result { return results }, nil
		})
		testkit.Must(t, err)
		for _, got := range wait(ctx) {
			if got.Code != want {
				t.Errorf("%s: got code %d, want %d", story, got.Code, want)
			}
		}
	}
	send(t.Context(), "only one command is proposed", kv.CodeUnknown, applied)
	send(t.Context(), "the leader is deposed", kv.CodeUnknown, applied, deposed)
	send(late, "the caller no longer waits", kv.CodeUnknown, applied, applied)
	send(t.Context(), "all is applied", wire.CodeTimeUp, applied, applied)
	send(t.Context(), "a retry", kv.CodeOK, applied, applied)
}
