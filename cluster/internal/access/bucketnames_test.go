package access

import (
	"context"
	"errors"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
)

func TestCheckBuckets(t *testing.T) {
	const known, foreign = 1, 3
	for name, test := range map[string]struct {
		bucket               uint64
		version              int
		noMap, cut, hasPairs bool
		want                 error
	}{
		"a bucket":                               {bucket: known, version: kv.NewestVersion},
		"a foreign ID":                           {bucket: foreign, version: kv.NewestVersion, want: kv.ErrNoSuchStore},
		"a foreign ID with stray pairs":          {bucket: foreign, version: kv.NewestVersion, hasPairs: true, want: kv.ErrNoSuchStore},
		"a recovered cluster of an older format": {bucket: foreign, version: kv.CopysetsVersion, want: kv.ErrNoSuchStore},
		"before the founding":                    {bucket: foreign, version: kv.FirstVersion, noMap: true, want: kv.ErrUnavailable},
		"no meta group":                          {bucket: foreign, version: kv.NewestVersion, cut: true, want: kv.ErrUnavailable},
		"no meta group, but pairs":               {bucket: known, version: kv.NewestVersion, cut: true, hasPairs: true},
		"the first format":                       {bucket: known, version: kv.FirstVersion, cut: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newMetaGroup(t)
			g.cut.Store(test.cut)
			cfg := g.config(newCatalogue(t), newDir(test.version, false))
			cfg.HasPairs = func(context.Context, uint64) bool { return test.hasPairs }
			if test.noMap {
				cfg.Peers = noMap{g}
			}
			request := wire.BatchRequest{Op: wire.OpDelete, Bucket: test.bucket, Keys: []string{"k"}}
			if err := New(cfg).CheckBuckets(t.Context(), wire.MethodBatch, request.Append(nil)); !errors.Is(err, test.want) {
				t.Errorf("got %v, want %v", err, test.want)
			}
		})
	}
}
