package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// Nodes see a restore, or a deletion by prefix or range, only as ordinary writes. So the client reports them for the
// audit trail: before they begin, in case the process is killed, and again with their outcome.

// reportTimeout bounds how much a report delays its action. Each node gets half of it, so that a second one can be tried.
const reportTimeout = 2 * time.Second

// ReportRestore notes in the cluster's audit trail that a restore begins, into a bucket or kv.AllBuckets. Call end
// with its result. The only error is kv.ErrAccessDenied, if the user may not write there.
//
// It is only for `manykv restore`.
func (c *Client) ReportRestore(ctx context.Context, bucket, detail string) (end func(error), err error) {
	r := wire.AuditRequest{Op: wire.AuditRestore, Bucket: bucket, Detail: detail}
	if err := c.report(ctx, r); err != nil {
		return nil, err
	}
	return func(err error) { c.reportEnd(ctx, r, err) }, nil
}

// reportEnd reports the result of an action, even if that was cancelled.
func (c *Client) reportEnd(ctx context.Context, r wire.AuditRequest, result error) {
	r.Ended, r.Code = true, kv.CodeOf(result)
	_ = c.report(context.WithoutCancel(ctx), r) // the action is over, whatever the user may do now
}

// report sends a report to one node. It fails only if access is denied: the action must continue if the nodes are too
// old or don't answer.
func (c *Client) report(ctx context.Context, r wire.AuditRequest) error {
	timeout := reportTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if c.conn().awaitMap(ctx) != nil {
		return nil
	}
	r.Detail = r.Detail[:min(len(r.Detail), wire.MaxAuditDetail)]
	nodes := c.conn().coord.Map().Meta.Nodes()
	for tried := 0; tried < len(nodes) && ctx.Err() == nil; tried++ {
		attempt, cancel := context.WithTimeout(ctx, timeout/2)
		at := c.reportsTo.Load()
		var err error
		if c.cfg.Through {
			_, err = c.conn().callAny(attempt, wire.MethodAudit, r.Append(nil))
		} else {
			_, err = c.conn().call(attempt, nodes[int(at)%len(nodes)], wire.MethodAudit, r.Append(nil))
		}
		cancel()
		if err == nil {
			return nil
		}
		if remote, ok := errors.AsType[*transport.RemoteError](err); ok && remote.Code == transport.CodeDenied {
			return fmt.Errorf("%w: %s", kv.ErrAccessDenied, kv.Detail(kv.ErrAccessDenied, remote.Message))
		}
		c.reportsTo.CompareAndSwap(at, (at+1)%uint32(len(nodes)))
	}
	return nil
}
