package coordinator

import (
	"context"

	"github.com/manykv/manykv/kv"
)

// GatewayReader is a Reader for a gateway, which answers each of its clients' commands separately. If States or
// Items cannot read all keys, they return what they have read together with an *UnreadError. It is safe
// for concurrent use.
type GatewayReader struct{ *Reader }

// NewGatewayReader returns a GatewayReader of a reader.
func NewGatewayReader(r *Reader) *GatewayReader { return &GatewayReader{r} }

// States returns the state of each key. Several keys may be read at different moments, unless they are Settled.
// The result is in buffers, or belongs to the caller if that is nil.
func (g *GatewayReader) States(ctx context.Context, bucket uint64, keys []string, detail Detail, buffers *Buffers) ([]KeyState, error) {
	return g.states(ctx, bucket, keys, detail, buffers)
}

// Items is Reader.Items with the errors of a GatewayReader.
func (g *GatewayReader) Items(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	if len(keys) != 1 {
		return getItems(ctx, g.Reader, bucket, keys)
	}
	states, err := g.States(ctx, bucket, keys, WithTTL, nil) // only states have the exact deadline
	if len(states) == 0 || states[0].Version == 0 {
		return make([]*kv.Item, len(states)), err
	}
	return []*kv.Item{&states[0].Item}, err
}

// ItemsAtOnce is Reader.ItemsAtOnce.
func (g *GatewayReader) ItemsAtOnce(ctx context.Context, bucket uint64, keys []string) ([]*kv.Item, error) {
	if len(keys) == 1 {
		return g.Items(ctx, bucket, keys)
	}
	return g.Reader.ItemsAtOnce(ctx, bucket, keys)
}
