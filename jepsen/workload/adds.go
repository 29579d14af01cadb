package workload

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/jepsen/testbed"
)

// Adds has callers write batches of keys of their own, each key a few times. No
// acknowledged write may be missing in the end.
type Adds struct {
	Access
	Callers int
	// Sharing is how many more callers share one client, so that their writes share
	// requests and entries of the log; they write half as often.
	Sharing int
	// Pace is the time between two batches of a caller. All callers start theirs at the same moment.
	Pace time.Duration

	ledger *Ledger
}

// Run writes until running ends.
func (a *Adds) Run(ctx, running context.Context) (err error) {
	a.ledger = NewLedger()
	shared, sharedRoute, err := a.Dial.Route(ctx, testbed.AnyNode, a.Bucket)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, shared.Close()) }()
	all, ctx := errgroup.WithContext(ctx)
	for i := range a.Sharing {
		all.Go(func() error { return a.ledger.Write(ctx, running, sharedRoute.Bucket, fmt.Sprintf("c%d", i), 2*a.Pace) })
	}
	all.Go(func() error {
		return a.each(ctx, a.Callers, func(ctx context.Context, c *caller, i int) error {
			if err := c.connect(ctx, i%(a.Nodes+1)-1); err != nil {
				return err
			}
			return a.ledger.Write(ctx, running, c.route.Bucket, fmt.Sprintf("a%d", i), a.Pace)
		})
	})
	return all.Wait()
}

// Judge reads every key.
func (a *Adds) Judge(ctx context.Context, route Route) error {
	_, err := a.ledger.Audit(ctx, route.Bucket)
	return err
}

// Done returns the number of acknowledged writes of keys.
func (a *Adds) Done() int { return a.ledger.Acknowledged() }

func (a *Adds) String() string {
	return fmt.Sprintf("adds: %d writes of keys acknowledged, every key read back in the end", a.ledger.Acknowledged())
}
