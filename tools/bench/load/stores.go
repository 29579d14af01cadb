package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/kv"
)

// spread sends each call to a random server, as a load balancer would.
type spread []benchload.Store

func (s spread) pick() benchload.Store { return s[rand.IntN(len(s))] }

func (s spread) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	return s.pick().GetMany(ctx, keys)
}

func (s spread) SetMany(ctx context.Context, pairs []kv.Pair) error {
	return s.pick().SetMany(ctx, pairs)
}

func (s spread) DeleteMany(ctx context.Context, keys []string) error {
	return s.pick().DeleteMany(ctx, keys)
}

// checked begins each value with its key, so that a read notices another key's value. benchload only
// checks the sizes of values.
type checked struct {
	benchload.Store
	fail func(error) // called for a wrong answer
}

func (s checked) SetMany(ctx context.Context, pairs []kv.Pair) error {
	for i := range pairs {
		copy(pairs[i].Value, pairs[i].Key)
	}
	return s.Store.SetMany(ctx, pairs)
}

func (s checked) GetMany(ctx context.Context, keys []string) ([]*kv.Pair, error) {
	got, err := s.Store.GetMany(ctx, keys)
	if err != nil {
		return nil, err
	}
	if err := checkAnswer(got, keys); err != nil {
		s.fail(err)
		return nil, err
	}
	return got, nil
}

func checkAnswer(got []*kv.Pair, keys []string) error {
	if len(got) != len(keys) {
		return fmt.Errorf("got %d answers to %d keys", len(got), len(keys))
	}
	for i, key := range keys {
		if got[i] == nil {
			return fmt.Errorf("key %s is missing", key)
		}
		n := min(len(key), len(got[i].Value))
		if string(got[i].Value[:n]) != key[:n] {
			return fmt.Errorf("key %s has the value of %q", key, got[i].Value[:n])
		}
	}
	return nil
}
