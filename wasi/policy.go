package wasi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
)

// Bucket has the operations that the interfaces need. client.Bucket implements it on a
// cluster, MemoryBucket in memory.
//
// The contract is that of client.Bucket. An implementation must not reuse the keys and values
// that GetMany returns, and may keep those it receives.
type Bucket interface {
	Get(ctx context.Context, key string) (value []byte, found bool, err error)
	Set(ctx context.Context, key string, value []byte) error
	Delete(ctx context.Context, key string) error
	Exists(ctx context.Context, key string) (bool, error)
	ListKeys(ctx context.Context, cursor uint64) (keys []string, next uint64, err error)

	GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error)
	SetMany(ctx context.Context, pairs []kv.Pair) error
	DeleteMany(ctx context.Context, keys []string) error

	Increment(ctx context.Context, key string, delta int64) (int64, error)
	GetVersion(ctx context.Context, key string) (value []byte, version uint64, found bool, err error)
	CompareAndSwap(ctx context.Context, key string, version uint64, value []byte) (newVersion uint64, err error)
}

var (
	_ Bucket = (*client.Bucket)(nil)
	_ Bucket = (*MemoryBucket)(nil)
)

// Grant is the access that an identifier gives.
type Grant struct {
	Bucket   Bucket
	ReadOnly bool // writes fail with access-denied
}

// Policy decides which bucket an identifier opens for a guest. It is called at each `open`. The guest receives
// kv.ErrNoSuchStore and kv.ErrAccessDenied as the corresponding cases of its error variant, and any other error as the
// case `other`.
type Policy func(ctx context.Context, identifier string) (Grant, error)

// Nothing is a Policy that opens no bucket.
func Nothing(_ context.Context, identifier string) (Grant, error) {
	return Grant{}, fmt.Errorf("%w: %q", kv.ErrNoSuchStore, identifier)
}

// Fixed returns a Policy that opens exactly the given grants by identifier.
func Fixed(grants map[string]Grant) Policy {
	grants = maps.Clone(grants)
	return func(ctx context.Context, identifier string) (Grant, error) {
		if g, ok := grants[identifier]; ok {
			return g, nil
		}
		return Nothing(ctx, identifier)
	}
}

// lookupAge is how long Buckets uses a bucket before it looks it up again.
const lookupAge = time.Second

// Buckets returns a Policy that opens buckets of a cluster, given their names by identifier. Unlike with Fixed, a
// bucket that was deleted and recreated is found within a second. With either, guests follow a replaced bucket at once.
func Buckets(c *client.Client, names map[string]string) Policy {
	type found struct {
		bucket *client.Bucket
		at     time.Time
	}
	var known sync.Map // from names to found
	return func(ctx context.Context, identifier string) (Grant, error) {
		name, ok := names[identifier]
		if !ok {
			return Nothing(ctx, identifier)
		}
		if f, _ := known.Load(name); f != nil && time.Since(f.(found).at) < lookupAge {
			return Grant{Bucket: f.(found).bucket}, nil
		}
		b, err := c.Bucket(ctx, name)
		if err != nil {
			return Grant{}, err
		}
		known.Store(name, found{b, time.Now()})
		return Grant{Bucket: b}, nil
	}
}

// Deny returns a Policy that fails with access-denied for some identifiers, and otherwise behaves like p.
func (p Policy) Deny(identifiers ...string) Policy {
	denied := slices.Clone(identifiers)
	return func(ctx context.Context, identifier string) (Grant, error) {
		if slices.Contains(denied, identifier) {
			return Grant{}, fmt.Errorf("%w: %q", kv.ErrAccessDenied, identifier)
		}
		return p(ctx, identifier)
	}
}

// ReadOnly returns p with read-only access for some identifiers.
func (p Policy) ReadOnly(identifiers ...string) Policy {
	restricted := slices.Clone(identifiers)
	return func(ctx context.Context, identifier string) (Grant, error) {
		g, err := p(ctx, identifier)
		g.ReadOnly = g.ReadOnly || slices.Contains(restricted, identifier)
		return g, err
	}
}
