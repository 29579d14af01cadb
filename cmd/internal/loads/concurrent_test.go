package loads

import (
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// imports runs the steps of several imports into one bucket, in an order that the test chooses.
type imports struct {
	t      *testing.T
	c      *client.Client
	target string
	loads  int
}

// plannedImport is an import that has counted, but not switched yet.
type plannedImport struct {
	*imports
	load string
	o    Options
	sum  *Summary
}

func (m *imports) plan(pairs int, o Options) *plannedImport {
	m.loads++
	p := &plannedImport{imports: m, load: fmt.Sprint(m.target, m.loads), o: o}
	b, err := m.c.EnsureBucket(m.t.Context(), p.load, kv.BucketOptions{})
	testkit.Must(m.t, err)
	batch := make([]kv.Pair, pairs)
	for i := range batch {
		batch[i].Key = fmt.Sprint(i)
	}
	testkit.Must(m.t, b.SetMany(m.t.Context(), batch))
	p.sum, err = planReplacement(m.t.Context(), m.c, m.target, p.load, o)
	testkit.Must(m.t, err)
	return p
}

func (p *plannedImport) finish() error {
	_, err := carryOut(p.t.Context(), p.c, p.sum, p.load, p.o)
	return err
}

func (m *imports) run(sizes ...int) {
	for _, pairs := range sizes {
		testkit.Must(m.t, m.plan(pairs, Options{}).finish())
	}
}

func (m *imports) wantPairs(bucket string, want int64) {
	m.t.Helper()
	if got, err := countExactly(m.t.Context(), m.c, bucket); err != nil || got.Pairs != want {
		m.t.Errorf("bucket %s: got %v, %v, want %d pairs", bucket, got, err, want)
	}
}

func TestTheMinimumRefersToTheReplacedContents(t *testing.T) {
	testkit.Slow(t)
	c := startCluster(t)
	for name, earlier := range map[string][]int{"enlarged meanwhile": {2}, "created meanwhile": nil} {
		m := &imports{t: t, c: c, target: name}
		m.run(earlier...)
		small := m.plan(2, Options{})
		m.run(100)
		if err := small.finish(); !errors.Is(err, ErrTooFew) {
			t.Errorf("%s: got %v, want %v", name, err, ErrTooFew)
		}
		m.wantPairs(name, 100)
	}
}
