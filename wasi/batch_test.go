package wasi

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// keepingBucket keeps the pairs that it receives, as a Bucket may.
type keepingBucket struct {
	*MemoryBucket
	kept []kv.Pair
}

func (b *keepingBucket) SetMany(_ context.Context, pairs []kv.Pair) error {
	b.kept = pairs
	return nil
}

// What set-many has given to a bucket does not change with the guest's memory.
func TestSetManyKeepsNoView(t *testing.T) {
	g := compile(t, openHost(t, Config{}), readConformance(t, "draft2.wasm"))
	memory, keeping := NewMemory(kv.Limits{}).Bucket(""), new(keepingBucket)
	for _, bucket := range []Bucket{memory, keeping} {
		in := instantiate(t, g, Process{Open: granted(bucket)})
		const keys, valueBytes = 3, 20
		_, err := in.run(t.Context(), in.module.ExportedFunction("fill"), keys, valueBytes)
		testkit.Must(t, err)
		in.memory.WriteString(0, strings.Repeat("\xa5", int(in.memory.Size())))
	}
	if len(keeping.kept) != 3 {
		t.Fatalf("%d pairs were set, want 3", len(keeping.kept))
	}
	for _, p := range keeping.kept {
		stored, _, err := memory.Get(t.Context(), p.Key)
		testkit.Must(t, err)
		if !slices.Equal(stored, p.Value) || string(stored) == strings.Repeat("\xa5", len(stored)) {
			t.Errorf("key %q: the buckets have % x and % x, want the value that the guest set", p.Key, stored, p.Value)
		}
	}
}
