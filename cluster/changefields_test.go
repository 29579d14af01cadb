package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

func TestIgnoredFieldsOfChangesAreRefused(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		ctx := t.Context()
		nodes, cl := singleNode(t)
		b := bucket(t, cl, "b").Expiring(time.Hour)
		coord := nodes.Nodes[0].Coordinator()
		id, err := coord.OpenBucket(ctx, "b")
		testkit.Must(t, err)
		embedded := coord.NewSessions()
		for name, c := range map[string]kv.Change{
			"only a key":            {Key: "k"},
			"value without Do":      {Check: true, Value: []byte("v")},
			"value with ChangeTTL":  {Do: kv.ChangeTTL, Value: []byte("v")},
			"type with ChangeTTL":   {Do: kv.ChangeTTL, Type: kv.TypeHash},
			"version without Check": {Do: kv.ChangeSet, Version: 7},
			"TTL of a deletion":     {Do: kv.ChangeDelete, TTL: time.Hour},
			"deadline without TTL":  {Do: kv.ChangeSet, Deadline: 1},
		} {
			many := []kv.Change{{Do: kv.ChangeSet}, c}
			_, byClient := b.Change(ctx, c)
			_, byNode := embedded.Change(ctx, id, []kv.Change{c})
			for i, err := range []error{byClient, byNode, b.ChangeMany(ctx, many), embedded.ChangeMany(ctx, id, many)} {
				if !errors.Is(err, kv.ErrInvalid) {
					t.Errorf("%s, call %d: got %v, want invalid", name, i, err)
				}
			}
		}
	})
}
