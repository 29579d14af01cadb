package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// lostBuckets returns the error class of a bucket operation that may have run but got no answer.
func lostBuckets(op wire.BucketOp) error {
	if sentOnce(op) || op == wire.BucketDelete {
		return kv.ErrUnknown
	}
	return kv.ErrUnavailable
}

// sentOnce reports whether a bucket operation must not be repeated if it got no answer.
func sentOnce(op wire.BucketOp) bool {
	return op == wire.BucketCreate || op == wire.BucketMake || op == wire.BucketMakeOrdered || op == wire.BucketOrder
}

// refusal returns the error of a refused request. The request may have changed something only if
// its loss is kv.ErrUnknown.
func refusal(v wire.Verdict, lost error) error {
	if errors.Is(lost, kv.ErrUnknown) {
		return v.Code.Err(v.Detail)
	}
	return readError(v.Code, v.Detail)
}

// OpenBucket returns the ID of a bucket. It reads the catalogue linearizably, and returns
// kv.ErrNoSuchStore if there is no such bucket.
func (c *Coordinator) OpenBucket(ctx context.Context, name string) (uint64, error) {
	a, err := c.buckets(ctx, wire.BucketRequest{Op: wire.BucketOpen, Name: name, ID: wire.KnowsHashTags})
	return a.ID, err
}

// FindBucket is OpenBucket without a majority: any node of the meta group answers from its own copy
// of the catalogue.
func (c *Coordinator) FindBucket(ctx context.Context, name string) (uint64, error) {
	a, err := c.buckets(ctx, wire.BucketRequest{Op: wire.BucketFind, Name: name, ID: wire.KnowsHashTags})
	return a.ID, err
}

// anyBuckets asks the nodes of the meta group, one after the other, until one answers.
func (c *Coordinator) anyBuckets(ctx context.Context, r wire.BucketRequest) (wire.BucketAnswer, error) {
	t, err := c.table(ctx)
	if err != nil {
		return wire.BucketAnswer{}, err
	}
	backoff := backoff{pause: firstBackoff}
	for {
		var refused, last error // a node may refuse because it does not know the newest buckets yet
		for _, node := range t.m().Group(sharding.Meta).Nodes() {
			a, err := c.bucketsOf(ctx, node, r)
			switch {
			case err == nil:
				return a, nil
			case errors.Is(err, kv.ErrUnavailable):
				last = err
			default:
				refused = err
			}
		}
		if refused != nil || !backoff.wait(ctx, false) {
			return wire.BucketAnswer{}, cmp.Or(refused, last)
		}
	}
}

// bucketsOf asks one node, which answers from its own state.
func (c *Coordinator) bucketsOf(ctx context.Context, node sharding.NodeID, r wire.BucketRequest) (a wire.BucketAnswer, err error) {
	attempt, done := context.WithTimeout(ctx, c.cfg.AttemptTimeout/4) // leave time to ask others
	defer done()
	b, err := c.send(attempt, node, wire.MethodBuckets, r.Append(nil))
	if err == nil {
		a, err = wire.DecodeBucketAnswer(b)
	}
	switch {
	case err != nil:
		return a, fmt.Errorf("%w: node %s: %w", kv.ErrUnavailable, node, err)
	case a.Status == wire.StatusServed:
		return a, nil
	case a.Status == wire.StatusRefused:
		return a, refusal(a.Verdict, lostBuckets(r.Op))
	}
	return a, fmt.Errorf("%w: node %s has no replica of the meta group", kv.ErrUnavailable, node)
}

// CreateBucket creates a bucket. It returns kv.ErrExists if the name is taken, and kv.ErrUnknown if
// the bucket may have been created.
func (c *Coordinator) CreateBucket(ctx context.Context, name string) error {
	return c.CreateBucketWith(ctx, name, kv.BucketOptions{})
}

// CreateBucketWith is CreateBucket with options. It returns kv.ErrInvalid if the cluster does not
// support them.
func (c *Coordinator) CreateBucketWith(ctx context.Context, name string, o kv.BucketOptions) error {
	_, err := c.buckets(ctx, makeBucket(name, o))
	return err
}

// makeBucket returns the request that creates a bucket. Without options, it is one that the first
// release supports.
func makeBucket(name string, o kv.BucketOptions) wire.BucketRequest {
	op := wire.BucketCreate
	switch {
	case o.Ordered:
		op = wire.BucketMakeOrdered
	case o.HashTags:
		op = wire.BucketMake
	}
	return wire.BucketRequest{Op: op, Name: name, ID: wire.OptionFlags(o)}
}

// ListBuckets returns the names of all buckets, sorted.
func (c *Coordinator) ListBuckets(ctx context.Context) ([]string, error) {
	a, err := c.buckets(ctx, wire.BucketRequest{Op: wire.BucketList})
	return a.Names, err
}

// DeleteBucket deletes a bucket and all its keys, which disappear for every caller at once or soon
// after. It returns kv.ErrNoSuchStore if the bucket does not exist, and kv.ErrUnknown if no answer
// came in time. It deletes the bucket that had the name when the call began, never a later one of
// the same name: after a lost answer it asks again by ID, and then a missing bucket counts as
// success.
func (c *Coordinator) DeleteBucket(ctx context.Context, name string) error {
	id, err := c.OpenBucket(ctx, name)
	if err != nil {
		return err
	}
	return deleteBucket(ctx, wire.BucketRequest{Op: wire.BucketDelete, Name: name, ID: id}, c.buckets)
}

// deleteBucket retries until the bucket is known to be gone.
func deleteBucket(ctx context.Context, r wire.BucketRequest, ask func(context.Context, wire.BucketRequest) (wire.BucketAnswer, error)) error {
	var lost error
	for backoff := (backoff{pause: firstBackoff}); ; {
		_, err := ask(ctx, r)
		switch {
		case lost != nil && errors.Is(err, kv.ErrNoSuchStore):
			return nil
		case err == nil, lost == nil && !errors.Is(err, kv.ErrUnknown):
			return err
		case !errors.Is(err, kv.ErrUnknown) || errors.Is(err, transport.ErrClosed):
			return unknownOutcome(err)
		}
		lost = err
		if !backoff.wait(ctx, false) {
			return lost
		}
	}
}

// newClient returns a new client ID.
func (c *Coordinator) newClient(ctx context.Context) (uint64, error) {
	return newClient(ctx, c.buckets)
}

func newClient(ctx context.Context, ask func(context.Context, wire.BucketRequest) (wire.BucketAnswer, error)) (uint64, error) {
	a, err := ask(ctx, wire.BucketRequest{Op: wire.ClientNew})
	if err == nil && a.ID == 0 {
		err = fmt.Errorf("%w: the meta group returned 0 as a client id", kv.ErrUnavailable)
	}
	return a.ID, err
}

// buckets sends a request to the leader of the meta group, or to any of its nodes.
func (c *Coordinator) buckets(ctx context.Context, r wire.BucketRequest) (a wire.BucketAnswer, err error) {
	if r.Op != wire.BucketList && r.Op != wire.ClientNew {
		if err := kv.CheckBucketName(r.Name); err != nil {
			return wire.BucketAnswer{}, err
		}
	}
	if r.Op == wire.BucketFind {
		return c.anyBuckets(ctx, r)
	}
	a, err = askMeta(ctx, c, wire.MethodBuckets, r.Append(nil), lostBuckets(r.Op), sentOnce(r.Op), wire.DecodeBucketAnswer)
	return a, bucketsError(r.Op, err)
}

// ServeBuckets runs a bucket operation for another caller. It returns an error only if the request
// was malformed.
func (c *Coordinator) ServeBuckets(ctx context.Context, request []byte) ([]byte, error) {
	r, err := wire.DecodeBucketRequest(request)
	if err != nil {
		return nil, err
	}
	a, err := c.buckets(ctx, r)
	if err != nil {
		a = wire.BucketAnswer{Verdict: wire.Verdict{Status: wire.StatusRefused, Code: kv.CodeOf(err), Detail: err.Error()}}
	}
	return a.Append(nil), nil
}
