package access

import (
	"context"
	"errors"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/fsm/catalogue"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func TestCheckBuckets(t *testing.T) {
	const known, foreign = 1, 3
	for name, test := range map[string]struct {
		bucket               uint64
		noMap, cut, hasPairs bool
		want                 error
	}{
		"a bucket":                      {bucket: known},
		"a foreign ID":                  {bucket: foreign, want: kv.ErrNoSuchStore},
		"a foreign ID with stray pairs": {bucket: foreign, hasPairs: true, want: kv.ErrNoSuchStore},
		"before the founding":           {bucket: foreign, noMap: true, want: kv.ErrUnavailable},
		"no meta group":                 {bucket: foreign, cut: true, want: kv.ErrUnavailable},
		"no meta group, but pairs":      {bucket: known, cut: true, hasPairs: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newMetaGroup(t)
			g.cut.Store(test.cut)
			cfg := g.config(newCatalogue(t), newDir(false))
			cfg.Replicas = fakeReplicas{test.hasPairs}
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

// replace gives a bucket the name of another one.
func (g *metaGroup) replace(name, with, keepAs string) {
	g.t.Helper()
	target, _, _ := g.catalogue.LookUp(name)
	source, _, _ := g.catalogue.LookUp(with)
	g.apply(catalogue.AppendBeginSwitch(nil, catalogue.SwitchRequest{From: with, To: name, KeepAs: keepAs, Source: source.Handle, Target: target.Handle}))
	pending, err := g.catalogue.PendingSwitch()
	testkit.Must(g.t, err)
	g.apply(catalogue.AppendEndSwitch(nil, pending))
}

func TestOutdatedHandlesAreDeniedWithoutAQuorum(t *testing.T) {
	g := newMetaGroup(t)
	g.add("root", kv.RoleAdmin, kv.AllBuckets)
	g.add("shop", kv.RoleWrite, "files")
	cfg := g.config(g.catalogue, newDir(true))
	cfg.Controller = unconfirmed{}
	g.control = New(cfg)
	expect := func(what string, handle uint64, want error) {
		t.Helper()
		request := wire.BatchRequest{Op: wire.OpDelete, Bucket: handle, Keys: []string{"k"}}
		for _, own := range []*fsm.Catalogue{g.catalogue, newCatalogue(t)} { // with and without a replica
			err := New(g.config(own, newDir(true))).permit(t.Context(), g.catalogue.Users(), "shop", wire.MethodBatch, request.Append(nil))
			if !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", what, err, want)
			}
		}
	}
	g.replace("files", "old", "kept")
	expect("the new contents", bucketid.Handle(2, 2), nil)
	expect("their plain handle", 2, nil)
	expect("the old contents", bucketid.Handle(1, 1), kv.ErrNoSuchStore)
	expect("their plain handle, as a client of 1.3.0 has it", 1, kv.ErrNoSuchStore)
	expect("their new name", bucketid.Handle(1, 2), kv.ErrAccessDenied)
	expect("a generation that the replica lacks", bucketid.Handle(1, 3), kv.ErrUnavailable)
	expect("a bucket that the replica lacks", bucketid.Handle(100, 1), kv.ErrUnavailable)

	g.replace("files", "kept", "")
	expect("the plain handle of contents that have returned", 1, nil)
	for _, group := range g.Map().Groups {
		g.apply(catalogue.AppendDropped(nil, 2, group.Shard))
	}
	expect("dropped contents", bucketid.Handle(2, 2), kv.ErrNoSuchStore)
}

type unconfirmed struct{}

func (unconfirmed) Confirmed(context.Context, func() error) error { return kv.ErrUnavailable }
