package transfertest

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Memory is a bucket in memory.
type Memory struct {
	mu     sync.Mutex
	Values map[string][]byte        // guarded by mu
	TTL    map[string]time.Duration // of pairs with an expiry, which never expire; guarded by mu
	Types  map[string]kv.Type       // guarded by mu
	Calls  int                      // guarded by mu

	Before func(call int, keys int) error // called before each call; its error fails the call
}

// New returns a bucket that holds these keys, each with the value "value of KEY".
func New(keys ...string) *Memory {
	m := &Memory{Values: make(map[string][]byte), TTL: make(map[string]time.Duration), Types: make(map[string]kv.Type)}
	for _, key := range keys {
		m.Values[key] = []byte("value of " + key)
	}
	return m
}

func (m *Memory) call(keys int) error {
	m.mu.Lock()
	m.Calls++
	n := m.Calls
	m.mu.Unlock()
	if m.Before == nil {
		return nil
	}
	return m.Before(n, keys)
}

// GetMany returns the pairs of keys.
func (m *Memory) GetMany(_ context.Context, keys []string) ([]*kv.Pair, error) {
	if err := m.call(len(keys)); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	pairs := make([]*kv.Pair, len(keys))
	for i, key := range keys {
		if value, ok := m.Values[key]; ok {
			pairs[i] = &kv.Pair{Key: key, Value: value}
		}
	}
	return pairs, nil
}

// Items returns the pairs of keys with their TTLs.
func (m *Memory) Items(ctx context.Context, keys []string) ([]*kv.Item, error) {
	pairs, err := m.GetMany(ctx, keys)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	items := make([]*kv.Item, len(keys))
	for i, p := range pairs {
		if p != nil {
			items[i] = &kv.Item{Value: p.Value, Version: 1, TTL: m.TTL[p.Key], Type: m.Types[p.Key]}
		}
	}
	return items, nil
}

// SetMany sets pairs.
func (m *Memory) SetMany(_ context.Context, pairs []kv.Pair) error {
	if err := m.call(len(pairs)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range pairs {
		m.Values[p.Key] = slices.Clone(p.Value)
		delete(m.TTL, p.Key)
		delete(m.Types, p.Key)
	}
	return nil
}

// ChangeMany applies changes that set or delete pairs.
func (m *Memory) ChangeMany(_ context.Context, changes []kv.Change) error {
	if err := m.call(len(changes)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range changes {
		if c.Do == kv.ChangeDelete {
			delete(m.Values, c.Key)
			delete(m.TTL, c.Key)
			delete(m.Types, c.Key)
			continue
		}
		if c.Do != kv.ChangeSet {
			return fmt.Errorf("%w: a change of kind %d", kv.ErrInvalid, c.Do)
		}
		m.Values[c.Key] = slices.Clone(c.Value)
		m.TTL[c.Key] = c.TTL
		m.Types[c.Key] = c.Type
	}
	return nil
}

// ExistsMany reports which keys exist. It does not count as a call.
func (m *Memory) ExistsMany(_ context.Context, keys []string) ([]bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	there := make([]bool, len(keys))
	for i, key := range keys {
		_, there[i] = m.Values[key]
	}
	return there, nil
}

// DeleteMany deletes keys.
func (m *Memory) DeleteMany(_ context.Context, keys []string) error {
	if err := m.call(len(keys)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range keys {
		delete(m.Values, key)
	}
	return nil
}

// PageKeys is the page size of Pages.
const PageKeys = 10

// HashOf returns the hash by which a Memory orders its keys.
func HashOf(key string) uint64 { return sharding.HashString(1, key) }

// Pages lists keys in the order of their hashes, assuming no collisions.
func (m *Memory) Pages(_ context.Context, prefix string, cursor uint64) iter.Seq2[client.Page, error] {
	return func(yield func(client.Page, error) bool) {
		for {
			page, err := m.page(prefix, cursor)
			if !yield(page, err) || err != nil || page.Next == 0 {
				return
			}
			cursor = page.Next
		}
	}
}

func (m *Memory) page(prefix string, cursor uint64) (page client.Page, err error) {
	if err := m.call(0); err != nil {
		return page, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for key := range m.Values {
		if strings.HasPrefix(key, prefix) && HashOf(key) >= cursor {
			page.Keys = append(page.Keys, key)
		}
	}
	slices.SortFunc(page.Keys, func(a, b string) int { return cmp.Compare(HashOf(a), HashOf(b)) })
	if len(page.Keys) > PageKeys {
		page.Keys = page.Keys[:PageKeys]
		page.Next = HashOf(page.Keys[PageKeys-1]) + 1
	}
	return page, nil
}

// Keys returns n keys: k0, k1 and so on.
func Keys(n int) []string {
	keys := make([]string, n)
	for i := range keys {
		keys[i] = fmt.Sprintf("k%d", i)
	}
	return keys
}
