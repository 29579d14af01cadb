package workload

import (
	"context"
	"math/rand/v2"
	"testing"

	"github.com/manykv/manykv/jepsen/check"
	"github.com/manykv/manykv/kv"
)

// partialResult is a bucket that always returns the same partial read.
type partialResult struct {
	found           []kv.Pair
	missing, unread []string
	err             error
}

func (r partialResult) GetPartial(context.Context, []string) ([]kv.Pair, []string, []string, error) {
	return r.found, r.missing, r.unread, r.err
}

func TestWrongPartialReadsAreDetected(t *testing.T) {
	twice := func(value string) []kv.Pair {
		return []kv.Pair{{Key: "a", Value: []byte(value)}, {Key: "a", Value: []byte(value)}}
	}
	b, c, down := []string{"b"}, []string{"c"}, kv.ErrUnavailable
	for defect, result := range map[string]partialResult{
		"":                                 {twice("new"), c, b, down},
		"an outdated value":                {twice("old"), c, b, down},
		"an unread key passes for missing": {twice("new"), b, c, down},
		"a key is in no list":              {twice("new"), c, nil, nil},
		"unread keys without an error":     {twice("new"), c, b, nil},
	} {
		w := &worker{history: check.NewHistory(), tally: NewTally(), rand: rand.New(rand.NewPCG(1, 1))}
		w.record(Route{}, []check.Operation{{Kind: check.Set, Key: "a", Value: "old", Call: -4, Return: -3}})
		w.record(Route{}, []check.Operation{
			{Kind: check.Set, Key: "a", Value: "new", Call: -2, Return: -1}, {Kind: check.Set, Key: "b", Value: "new", Call: -2, Return: -1},
		})
		err := w.getPartial(t.Context(), Route{}, result, []string{"a", "b", "c"})
		verdict := check.Linearizable(w.history.Operations())
		if detected := err != nil && !Explained(err) || verdict.Err() != nil; detected != (defect != "") {
			t.Errorf("defect %q: got the error %v and the verdict %v", defect, err, verdict.Err())
		}
	}
}
