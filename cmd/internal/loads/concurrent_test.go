package loads

import (
	"errors"
	"fmt"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/loadname"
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
	p.sum, err = planReplacement(m.t.Context(), m.c, m.target, p.load, o, true)
	testkit.Must(m.t, err)
	return p
}

func (p *plannedImport) finish() error {
	_, err := carryOut(p.t.Context(), p.c, p.sum, p.load, p.o, true)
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

func TestOverlappingImportsKeepTheGoodContents(t *testing.T) {
	testkit.Slow(t)
	c := startCluster(t)
	for name, test := range map[string]struct{ earlier, meanwhile []int }{
		"two bad imports":                {[]int{100}, []int{2}},
		"a good import deletes the copy": {[]int{95, 2}, []int{100}},
		"a good import creates it":       {nil, []int{100}},
		"a good import enlarges it":      {[]int{2}, []int{100}},
	} {
		m := &imports{t: t, c: c, target: name}
		m.run(test.earlier...)
		bad := m.plan(1, Options{})
		m.run(test.meanwhile...)
		testkit.Must(t, bad.finish())
		m.wantPairs(name, 1)
		m.wantPairs(loadname.CopyName(name), 100)
	}
}

func TestAGoodImportSparesANewerCopy(t *testing.T) {
	testkit.Slow(t)
	m := &imports{t: t, c: startCluster(t), target: "prices"}
	m.run(95, 2)
	good := m.plan(100, Options{})
	testkit.Must(t, replaceWithCopy(t.Context(), m.c, good.sum, good.load, kv.ReplaceOptions{}))
	m.run(1)
	deleteObsoleteCopy(t.Context(), m.c, good.sum)
	m.wantPairs(loadname.CopyName("prices"), 100)
}

func TestTheMinimumRefersToTheReplacedContents(t *testing.T) {
	testkit.Slow(t)
	m := &imports{t: t, c: startCluster(t), target: "prices"}
	m.run(2)
	minimum, err := ParseMinPairs("90%")
	testkit.Must(t, err)
	small := m.plan(2, Options{MinPairs: minimum})
	m.run(100)
	if err := small.finish(); !errors.Is(err, ErrTooFew) {
		t.Errorf("got %v, want %v", err, ErrTooFew)
	}
	m.wantPairs("prices", 100)
}
