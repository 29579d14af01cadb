package cluster

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/intake"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport"
)

// Admit waits until the node has processor time for a gateway's request of some size, which is negative if it is
// unknown. It returns kv.ErrBusy if the node is overloaded, or if the caller has left.
func (n *Node) Admit(ctx context.Context, bytes int64) error {
	if err := n.intake.Enter(ctx, intake.Upload.ForSize(bytes)); err != nil {
		return fmt.Errorf("%w: %w", kv.ErrBusy, err)
	}
	return nil
}

// Track tells the node that an admitted request of some size calls the store, until done is called.
func (n *Node) Track(bytes int64) (done func()) { return n.intake.Track(intake.Upload.ForSize(bytes)) }

// admitCall is Admit for the node's own port. Only calls on pairs wait: the others keep the cluster running, or let an
// operator examine it.
func (n *Node) admitCall(ctx context.Context, method byte, request []byte) error {
	class := intake.Continuing
	switch method {
	case wire.MethodParts, wire.MethodBatch, wire.MethodRead, wire.MethodList:
		if transport.FromClient(ctx) {
			class = intake.Large.ForSize(int64(len(request)))
		}
	case wire.MethodWatch:
	default:
		return nil
	}
	if err := n.intake.Enter(ctx, class); err != nil {
		n.requests.LogUnadmitted(ctx, method, request, err)
		return &transport.RemoteError{Code: transport.CodeRefused, Message: err.Error()}
	}
	return nil
}

func (c *Config) newIntake() *intake.Gate {
	if host := c.Faults.Host(); host.Simulated() {
		return intake.NewSimulated(host.RequestCost)
	}
	return intake.New()
}
