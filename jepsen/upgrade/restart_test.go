//go:build linux

package upgrade

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/jepsen/workload"
	"github.com/manykv/manykv/kv"
)

const (
	// forgotten is how many increments are applied, at least, whose callers do not know.
	forgotten = 5
	// maxTries limits the attempts, including those that are not applied: a client keeps 256.
	maxTries = 200
	healTime = 2 * time.Minute
)

// restart kills all nodes of the release at once while they are written to, and goes on
// with this version: with all that was acknowledged, and with the sessions, so that a
// write without an answer is applied once.
func (p *pair) restart(t *testing.T) {
	c, _ := p.form(t, p.release)
	one := dial(t, c, testbed.AnyNode)
	testkit.Must(t, one.CreateBucket(t.Context(), "app"))
	bucket := route(t, c, testbed.AnyNode, "app").Bucket
	counting, err := one.Bucket(t.Context(), "app")
	testkit.Must(t, err)

	ledger := workload.NewLedger()
	running, stop := context.WithCancel(t.Context())
	defer stop()
	var writing sync.WaitGroup
	writing.Go(func() {
		if err := ledger.Write(t.Context(), running, bucket, "ledger", 0); err != nil {
			t.Error(err)
		}
	})
	acknowledged, unknown := countWithoutAnswers(t, counting)
	testkit.Must(t, testbed.KillNodes(c.Nodes...))
	stop()
	writing.Wait()

	for _, node := range c.Nodes {
		before := run(t, p.release, "debug", "hash", "--data-dir", node.Dir)
		if after := run(t, p.today, "debug", "hash", "--data-dir", node.Dir); after != before {
			t.Errorf("%s holds\n%sand %v reads\n%s", filepath.Base(node.Dir), before, p.today, after)
		}
		node.Program = p.today
		testkit.Must(t, node.Start())
	}
	ctx, cancel := context.WithTimeout(t.Context(), healTime)
	defer cancel()
	testkit.Must(t, (&testbed.Prober{Bucket: bucket}).Await(ctx))
	keys, err := ledger.Audit(ctx, bucket)
	testkit.Must(t, err)
	want := acknowledged + settle(ctx, t, one, unknown)
	if sum, err := counting.Increment(ctx, counter, 0); err != nil || sum != want {
		t.Errorf("the sum is %d (%v), want %d: each increment once", sum, err, want)
	}
	t.Logf("%d writes of %d keys are there; of %d increments without an answer each was applied once, or never", ledger.Acknowledged(), keys, len(unknown))
}

const counter = "counter"

// countWithoutAnswers makes increments that wait too short a time for their answers,
// until some of those were applied.
func countWithoutAnswers(t *testing.T, b *client.Bucket) (acknowledged int64, unknown []error) {
	t.Helper()
	for try := range maxTries {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(1+try%10)*300*time.Microsecond)
		_, err := b.Increment(ctx, counter, 1)
		cancel()
		switch {
		case err == nil:
			acknowledged++
		case errors.Is(err, kv.ErrUnknown):
			unknown = append(unknown, err)
		}
		sum, err := b.Increment(t.Context(), counter, 0)
		testkit.Must(t, err)
		if sum >= acknowledged+forgotten {
			return acknowledged, unknown
		}
	}
	t.Fatalf("of %d increments %d were acknowledged and %d have an unknown outcome, of which fewer than %d were applied: nothing is proved",
		maxTries, acknowledged, len(unknown), forgotten)
	return 0, nil
}

// settle sends writes again whose outcomes are unknown, and returns how many are applied.
func settle(ctx context.Context, t *testing.T, one *client.Client, unknown []error) (applied int64) {
	t.Helper()
	for _, failed := range unknown {
		_, err := one.Retry(ctx, failed)
		var batch *kv.BatchError
		switch {
		case err == nil:
			applied++
		case errors.As(err, &batch) && batch.Outcomes[0] == kv.OutcomeNotApplied:
		default:
			t.Fatalf("an increment that is sent again: %v", err)
		}
	}
	if applied < forgotten {
		t.Errorf("%d increments were applied whose outcomes were unknown, want at least the %d that were before", applied, forgotten)
	}
	return applied
}
