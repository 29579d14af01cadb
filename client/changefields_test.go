package client

import (
	"errors"
	"testing"
	"time"

	"github.com/manykv/manykv/kv"
)

// The client has no connection: these calls must fail before they send anything.
func TestIgnoredArgumentsAreRefused(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	b := &Bucket{c: &Client{}}
	invalid := func(name string, err error) {
		t.Helper()
		if !errors.Is(err, kv.ErrInvalid) {
			t.Errorf("%s: %v, want invalid", name, err)
		}
	}
	invalid("negative TTL", b.Expiring(-1).ChangeMany(ctx, []kv.Change{{Do: kv.ChangeSet}}))
	_, err := b.c.SetUser(ctx, "ann", UserChange{NewSecret: true, EraseSecret: true})
	invalid("new and erased secret", err)
}

func TestExpiringAppliesToChanges(t *testing.T) {
	t.Parallel()
	changes := []kv.Change{
		{Do: kv.ChangeSet},
		{Do: kv.ChangeSet, TTL: time.Second},
		{Do: kv.ChangeSet, TTL: kv.KeepTTL},
		{Do: kv.ChangeDelete},
		{Check: true},
	}
	got, err := new(Bucket).Expiring(time.Hour).prepareChanges(changes)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []time.Duration{time.Hour, time.Second, kv.KeepTTL, 0, 0} {
		if got[i].TTL != want {
			t.Errorf("change %d has a TTL of %v, want %v", i, got[i].TTL, want)
		}
	}
	if changes[0].TTL != 0 {
		t.Error("the caller's changes were modified")
	}
}
