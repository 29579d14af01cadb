package workload

import (
	"fmt"
	"math/rand/v2"
	"sync"
)

const (
	// hotCount is the number of keys in use at a time: few, so that callers compete
	// for them. counterCount is the same for counters.
	hotCount     = 30
	counterCount = 6
	// keyOperations and keyUnknown are the limits at which a key is replaced:
	// the checker's work grows with the square of a key's operations and with
	// the power set of its unknown writes.
	keyOperations = 300
	keyUnknown    = 8
)

// hotKeys is the set of keys in use; worn-out keys are replaced by fresh ones. It is
// safe for concurrent use.
type hotKeys struct {
	prefix string // begins the name of each key

	mu    sync.Mutex // guards the fields below
	names []string   // all keys so far
	inUse []hotKey
}

type hotKey struct {
	name       string
	operations int
	unknown    int
}

func newHotKeys(prefix string, count int) *hotKeys {
	k := &hotKeys{prefix: prefix, inUse: make([]hotKey, count)}
	for i := range k.inUse {
		k.replace(i)
	}
	return k
}

// replace replaces the i-th key by a fresh one.
func (k *hotKeys) replace(i int) {
	name := fmt.Sprintf("%s%05d", k.prefix, len(k.names))
	k.names = append(k.names, name)
	k.inUse[i] = hotKey{name: name}
}

// pick returns n different keys.
func (k *hotKeys) pick(r *rand.Rand, n int) []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	picked := make([]string, n)
	for at, i := range r.Perm(len(k.inUse))[:n] {
		if k.inUse[i].operations >= keyOperations || k.inUse[i].unknown >= keyUnknown {
			k.replace(i)
		}
		k.inUse[i].operations++
		picked[at] = k.inUse[i].name
	}
	return picked
}

// unknown notes a write of unknown outcome to a key.
func (k *hotKeys) unknown(name string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := range k.inUse {
		if k.inUse[i].name == name {
			k.inUse[i].unknown++
		}
	}
}

// all returns all keys ever used.
func (k *hotKeys) all() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return append([]string(nil), k.names...)
}
