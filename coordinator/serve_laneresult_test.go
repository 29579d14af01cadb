package coordinator

import (
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

func TestACommandIsRefusedOnlyIfNoShardAppliedIt(t *testing.T) {
	refused := wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeNoSuchStore}
	forgotten := wire.Result{Forgotten: true, Code: kv.CodeUnknown}
	cancelled := wire.Result{Outcome: kv.OutcomeNotApplied, Code: kv.CodeNoSpace}
	inDoubt := wire.Result{Outcome: kv.OutcomeUnknown, Code: kv.CodeUnknown}
	for name, c := range map[string]struct {
		shares, counts []wire.Result
		want           wire.Result
	}{
		"all refuse":             {shares: []wire.Result{refused, refused}, want: refused},
		"one applies":            {shares: []wire.Result{removed(1), refused}, want: forgotten},
		"all cancel":             {shares: []wire.Result{cancelled, cancelled}, want: cancelled},
		"one cancels":            {shares: []wire.Result{removed(1), cancelled}, want: inDoubt},
		"one has forgotten":      {shares: []wire.Result{refused, forgotten}, want: forgotten},
		"only a count refused":   {shares: []wire.Result{removed(1)}, counts: []wire.Result{refused, removed(2)}, want: removed(3)},
		"only a count succeeded": {shares: []wire.Result{refused}, counts: []wire.Result{removed(0)}, want: refused},
	} {
		var m laneResult
		for i := range c.shares {
			m.add(&c.shares[i])
		}
		for i := range c.counts {
			m.addCount(&c.counts[i])
		}
		got := m.result()
		got.Detail = ""
		if got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}
