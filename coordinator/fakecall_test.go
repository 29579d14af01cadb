package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/manykv/manykv/coordinator/route"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

func notSentErr(node sharding.NodeID, why error) error {
	return fmt.Errorf("transport: node %s: %w: %w", node, transport.ErrNotSent, why)
}

func lostErr(node sharding.NodeID, why error) error {
	return fmt.Errorf("transport: node %s: %w: %w", node, transport.ErrLost, why)
}

// connectWait is how long the transport waits for a connection.
const connectWait = 500 * time.Millisecond

var errNetwork = errors.New("the network is down")

// call implements Config.Call.
func (f *fakeCluster) call(ctx context.Context, node sharding.NodeID, method byte, request []byte) ([]byte, error) {
	if ctx.Err() != nil {
		return nil, notSentErr(node, context.Cause(ctx))
	}
	switch method {
	case wire.MethodBuckets:
		return f.bucketCall(ctx, node, request)
	case wire.MethodNodes:
		return f.nodeCall(ctx, node, request)
	case wire.MethodList:
		return f.filteredCall(ctx, node, request)
	}
	q, err := wire.DecodeRequest(request)
	if err != nil {
		return nil, f.problem(fmt.Errorf("method %d: %w", method, err))
	}
	if c, shown := f.reroutes(node, q); c != nil {
		var w wire.AnswerWriter
		c.Reroute(ctx, shown, q, &w)
		answer := w.Bytes()
		return answer, nil
	}
	f.mu.Lock()
	f.requests = append(f.requests, seen{node, time.Now(), q})
	fate := f.next(node)
	hurry := f.hurry > 0 && len(f.requests)%f.hurry == 0
	if len(f.requests)%publishEvery == 0 && !f.hidesChild {
		f.publish()
	}
	f.mu.Unlock()
	if hurry {
		f.arrive()
	}
	if f.enter != nil {
		f.enter(ctx, node)
	}
	if err := f.callFails(ctx, node, q, fate); err != nil {
		return nil, err
	}
	f.mu.Lock()
	answer := f.serve(node, q, fate)
	f.mu.Unlock()
	var delay time.Duration
	for i := range q.Parts {
		delay = max(delay, f.delay(q.Parts[i].Shard))
	}
	if delay > 0 && !wait.For(ctx, delay) {
		return nil, lostErr(node, context.Cause(ctx))
	}
	if f.slowly > 0 && (f.slowUntil.IsZero() || time.Now().Before(f.slowUntil)) && !wait.For(ctx, f.slowly) {
		return nil, lostErr(node, context.Cause(ctx))
	}
	return answer, nil
}

func (f *fakeCluster) delay(s sharding.Shard) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.delays[s]
}

// setDelay makes requests with a part for one of some shards take longer.
func (f *fakeCluster) setDelay(delay time.Duration, shards ...sharding.Shard) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.delays == nil {
		f.delays = make(map[sharding.Shard]time.Duration)
	}
	for _, s := range shards {
		f.delays[s] = delay
	}
}

// publishEvery is the number of requests after which the map shows a split.
const publishEvery = 5

func (f *fakeCluster) problem(err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.problems = append(f.problems, err)
	return err
}

// commandsOf returns all commands of a request, in order.
func commandsOf(q *wire.Request) (out []copied) {
	for i := range q.Parts {
		for _, c := range q.Parts[i].Commands {
			out = append(out, copied{q.Parts[i].Shard, c})
		}
	}
	return out
}

// callFails applies the fate of a whole call. It returns nil if the request is to be served.
func (f *fakeCluster) callFails(ctx context.Context, node sharding.NodeID, q *wire.Request, fate fate) error {
	switch fate {
	case notConnected:
		wait.For(ctx, connectWait)
	case hungBefore, hungAfter:
		<-ctx.Done()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	commands := commandsOf(q)
	switch fate {
	case lostBefore, lostClosed, hungBefore, failedBefore:
		f.expose(commands)
	case lostAfter, hungAfter, failedAfter, failedCode, garbage, missingPart, wrongShard, strangeStatus:
		f.expose(commands)
		for _, c := range commands {
			f.apply(c, kv.CodeOK)
		}
	case lostLater, diesProposing:
		f.expose(commands)
		f.late = append(f.late, commands...)
	}
	if fate == diesProposing { // the other replicas elect another leader
		f.leads++
	}
	switch fate {
	case notSent, notConnected:
		return notSentErr(node, errNetwork)
	case closed:
		return notSentErr(node, transport.ErrClosed)
	case lostClosed:
		return lostErr(node, transport.ErrClosed)
	case lostBefore, lostAfter, lostLater, diesProposing:
		return lostErr(node, errNetwork)
	case hungBefore, hungAfter:
		return lostErr(node, context.Cause(ctx))
	case refusedCall:
		return &transport.RemoteError{Code: transport.CodeRefused, Message: "over budget"}
	case deniedCall:
		return &transport.RemoteError{Code: transport.CodeDenied, Message: "not for you"}
	case failedBefore, failedAfter:
		return &transport.RemoteError{Code: transport.CodeFailed, Message: "the handler failed"}
	case failedCode:
		return &transport.RemoteError{Code: 77, Message: "the handler's own code"}
	default:
		return nil
	}
}

// expose records that the caller must regard commands as possibly applied.
func (f *fakeCluster) expose(commands []copied) {
	for _, c := range commands {
		for _, w := range f.writesOf(c.bytes) {
			f.exposed[w.key] = true
		}
	}
}

// other returns a node that has a replica of the shard, except the given ones.
func (f *fakeCluster) other(s sharding.Shard, not ...sharding.NodeID) sharding.NodeID {
	for _, id := range f.m.Group(s).Replicas {
		if !slices.Contains(not, id) {
			return id
		}
	}
	return ""
}

// readVia returns a Config.Read that sends a fake node the request that another node would get.
func readVia(serve func(ctx context.Context, method byte, request []byte) ([]byte, error)) route.ReadFunc {
	return func(ctx context.Context, q *wire.Request, into *wire.Answer) (answer []byte, age time.Duration, err error) {
		switch request := q.Append(nil); {
		case !q.Filter.IsZero():
			r := wire.FilteredRequest{Level: q.Level, Method: wire.MethodParts, Filter: q.Filter, Inner: request}
			answer, err = serve(ctx, wire.MethodList, r.Append(nil))
		case q.Level != kv.Linearizable:
			answer, err = serve(ctx, wire.MethodRead, wire.AppendRead(q.Level, wire.MethodParts, request))
		default:
			answer, err = serve(ctx, wire.MethodParts, request)
		}
		if err == nil && (!q.Filter.IsZero() || q.Level != kv.Linearizable) {
			age, answer, err = wire.DecodeAge(answer)
		}
		if err != nil {
			return nil, 0, err
		}
		return answer, age, into.Decode(answer)
	}
}
