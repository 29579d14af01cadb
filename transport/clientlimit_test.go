package transport

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/host/openfiles"
	"github.com/manykv/manykv/internal/testkit"
)

func TestClientLimitFollowsMemoryAndFiles(t *testing.T) {
	t.Parallel()
	const gib, memory, files = 1 << 30, "the setting memory (512 clients per GiB)", "the limit of open files (ulimit -n)"
	for _, c := range []struct {
		memory int64
		files  int
		want   int64
		raise  string
	}{
		{0, 500_000, 4096, memory},
		{gib, 500_000, 4096, memory},
		{gib, 512, 4096, memory + " and " + files},
		{32 * gib, 512, 4096, files},
		{32 * gib, 500_000, 16384, memory},
		{128 * gib, 40960, 40960, files},
	} {
		got, refusal := newClientLimit(c.memory, c.files), fmt.Sprintf("the limit is %d; close some, or raise %s", c.want, c.raise)
		if got.connections != c.want || !strings.HasSuffix(got.refusal.Error(), refusal) {
			t.Errorf("%d bytes, %d files: got %d and %q, want %q", c.memory, c.files, got.connections, got.refusal, refusal)
		}
	}
}

func TestLargeNodeAcceptsMoreClientsAndNamesItsLimit(t *testing.T) {
	t.Parallel()
	const limit = 5120
	if openfiles.Current().Clients <= limit {
		t.Skip("the limit of open files is too low")
	}
	for _, carrier := range []Carrier{CarrierTCP, CarrierQUIC} {
		var log logLines
		w := newCluster(t, "a")
		w.carrier = carrier
		n1 := w.node("n1", func(c *Config) { c.NodeMemory, c.Logger = 10<<30, log.logger() })
		n1.stats.accepted.Add(limit - 100) // simulate that many connections
		_, err := w.client("c1").Call(testContext(t), "n1", anyMethod, nil)
		testkit.Must(t, err)
		n1.stats.accepted.Add(101)
		refused := w.client("c2")
		testkit.Eventually(t, func() string {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			if _, err := refused.Call(ctx, "n1", anyMethod, nil); err == nil || !strings.Contains(err.Error(), "too many clients") {
				return fmt.Sprintf("%s: got %v, want a refusal that says why", carrier, err)
			}
			return ""
		})
		log.await(t, "refusing clients", "the limit is 5120", "raise the setting memory")
	}
}
