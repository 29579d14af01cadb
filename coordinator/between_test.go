package coordinator

import (
	"context"
	"sync"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/transport"
)

// between is the connection to coordinating nodes. Each call goes to the next one, and has a fate.
type between struct {
	f     *fakeCluster
	mu    sync.Mutex
	nodes []*Coordinator
	fates []fate
	calls int
}

func (b *between) next() (*Coordinator, fate) {
	b.mu.Lock()
	defer b.mu.Unlock()
	node, fate := b.nodes[b.calls%len(b.nodes)], served
	b.calls++
	if len(b.fates) > 0 && !b.f.healed {
		fate, b.fates = b.fates[0], b.fates[1:]
	}
	switch fate {
	case served, notSent, refusedCall, deniedCall:
	default:
		b.f.lossy = true
	}
	return node, fate
}

func (b *between) call(ctx context.Context, method byte, request []byte) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, notSentErr("n1", context.Cause(ctx))
	}
	node, fate := b.next()
	var answer []byte
	var err error
	switch fate {
	case notSent, lostBefore, refusedCall, deniedCall, failedBefore:
	case hungBefore:
		<-ctx.Done()
	default:
		switch method {
		case wire.MethodBatch:
			answer, err = node.ServeBatch(ctx, request)
		case wire.MethodList:
			answer, err = b.f.filteredBatch(ctx, node, request)
		default:
			answer, err = node.ServeBuckets(ctx, request)
		}
	}
	switch fate {
	case notSent:
		return nil, notSentErr("n1", errNetwork)
	case lostBefore, lostAfter:
		return nil, lostErr("n1", errNetwork)
	case hungBefore:
		return nil, lostErr("n1", context.Cause(ctx))
	case refusedCall:
		return nil, &transport.RemoteError{Code: transport.CodeRefused, Message: "over budget"}
	case deniedCall:
		return nil, &transport.RemoteError{Code: transport.CodeDenied, Message: "not for you"}
	case failedBefore, failedAfter:
		return nil, &transport.RemoteError{Code: transport.CodeFailed, Message: "the handler failed"}
	case garbage:
		return []byte("this is no answer"), nil
	default:
		return answer, err
	}
}
