package coordinator

import (
	"context"
	"errors"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Clear deletes the pairs of a bucket in one atomic change, as many as such a change may have, and reports whether any
// remain. It returns errors.ErrUnsupported unless the bucket has one slot and the cluster's format allows it. Other
// errors are as for SetMany.
func (g *GatewayWriter) Clear(ctx context.Context, bucket uint64) (more bool, err error) {
	if bucket&sharding.OneSlot == 0 || g.c.Format() < codec.ClearVersion {
		return false, errors.ErrUnsupported
	}

	w := &writeCall{Op: wire.OpDelete, Bucket: bucket, Keys: []string{""}, clears: true}
	remaining, err := g.next().start(ctx, w)
	return remaining != 0, err
}
