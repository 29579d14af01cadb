package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/cause"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
)

// watchPath is how requests reach the shards; it is a Coordinator or a Through.
type watchPath interface {
	// maps returns the coordinator that has the map.
	maps() *Coordinator
	// watchers returns the nodes to ask, with their parts.
	watchers(ctx context.Context, parts []wire.WatchPart) (map[sharding.NodeID][]wire.WatchPart, error)
	// watchNode asks a node until some part has events, is gone or has its index, or time is up.
	watchNode(ctx context.Context, node sharding.NodeID, r *wire.WatchRequest) ([]wire.WatchedPart, error)
	// noteWatchAnswer learns the leaders from an answer. An error ends the watch.
	noteWatchAnswer(w *watchAnswer) (redirected bool, err error)
}

// watchAnswer is the answer of one node.
type watchAnswer struct {
	node  sharding.NodeID
	ask   *watchRequest
	parts []wire.WatchedPart
	err   error

	release func() // releases the answer's memory; nil: it has none
}

// watchRequests holds the requests of a watch, at most one for each node: a client can only have
// some hundreds of them. While one node waits for events, the answers of others are taken, and
// their parts requested again.
type watchRequests struct {
	path    watchPath
	request wire.WatchRequest
	todo    []wire.WatchPart // parts to request
	under   map[sharding.NodeID]*watchRequest
	answers chan watchAnswer

	failed  []wire.WatchPart // parts to request again
	again   time.Time        // when to do so
	backoff backoff
	failing map[sharding.Shard]bool // shards not served since their last failure

	reserve func() Reservation // may be nil
	taken   []func()           // functions that release the answers that were taken
	scarce  atomic.Bool        // the last answer had to wait for memory, or had to be smaller

	ctx  context.Context // for the requests
	stop context.CancelFunc
}

// watchRequest is a request in progress.
type watchRequest struct {
	parts  []wire.WatchPart
	shards int // of the map, if it has splits
	cancel context.CancelFunc
}

// newWatchRequests creates the requests for the parts of r. They end with ctx, or when they are
// stopped.
func newWatchRequests(ctx context.Context, path watchPath, r *wire.WatchRequest) *watchRequests {
	a := &watchRequests{
		path: path, request: *r, todo: r.Parts, under: make(map[sharding.NodeID]*watchRequest), answers: make(chan watchAnswer, len(r.Parts)),
		failing: make(map[sharding.Shard]bool), backoff: backoff{pause: firstBackoff},
	}
	a.ctx, a.stop = context.WithCancel(ctx)
	return a
}

// next returns the next served parts, and releases the previous ones. To request a part again, put
// it into todo.
func (a *watchRequests) next(ctx context.Context) (served []wire.WatchedPart, err error) {
	for len(served) == 0 && err == nil {
		a.release()
		if err := a.send(ctx); err != nil {
			return nil, err
		}
		var again <-chan time.Time
		if len(a.failed) > 0 {
			again = time.After(time.Until(a.again))
		}
		select {
		case w := <-a.answers:
			if served, err = a.take(nil, &w); err == nil {
				served, err = a.takeAll(served)
			}
		case <-again:
		case <-ctx.Done():
			err = fmt.Errorf("%w: %w", kv.ErrUnavailable, cause.Of(ctx))
		}
	}
	return served, err
}

// positionsWait is how long a new watch waits for the positions of the remaining shards once it has
// the first. A shard that answers later costs the watcher a reset.
const positionsWait = time.Second

// errOthersUnavailable ends the wait for positions.
var errOthersUnavailable = errors.New("the other shards are unavailable")

// positions sets the positions of the parts, which must be those of the request and begin now.
// Unless all is set, it omits shards that stay unavailable while others answer.
func (a *watchRequests) positions(ctx context.Context, parts []wire.WatchPart, all bool) error {
	wait, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for left := len(parts); left > 0; {
		answers, err := a.next(wait)
		if errors.Is(err, errOthersUnavailable) {
			return nil
		}
		if err != nil {
			return err
		}
		if !all && left == len(parts) {
			defer time.AfterFunc(positionsWait, func() { stop(errOthersUnavailable) }).Stop()
		}
		for i := range answers {
			partOf(parts, answers[i].Shard).After = answers[i].Next
		}
		left -= len(answers)
	}
	return nil
}

// ready is next without waiting.
func (a *watchRequests) ready(ctx context.Context) (served []wire.WatchedPart, err error) {
	a.release()
	if err := a.send(ctx); err != nil {
		return nil, err
	}
	return a.takeAll(nil)
}

// takeAll takes the answers that have arrived, until their events have the maximum size of one
// answer.
func (a *watchRequests) takeAll(served []wire.WatchedPart) (_ []wire.WatchedPart, err error) {
	for eventsSize(served) < a.request.Most && len(a.answers) > 0 && err == nil {
		w := <-a.answers
		served, err = a.take(served, &w)
	}
	return served, err
}

func eventsSize(parts []wire.WatchedPart) (bytes int) {
	for i := range parts {
		bytes += parts[i].Size()
	}
	return bytes
}

// send sends the pending requests.
func (a *watchRequests) send(ctx context.Context) error {
	if len(a.failed) > 0 && !time.Now().Before(a.again) {
		a.todo, a.failed = append(a.todo, a.failed...), nil
	}
	if len(a.todo) == 0 {
		return nil
	}
	byNode, err := a.path.watchers(ctx, a.todo)
	if err != nil {
		return err
	}
	for node, parts := range byNode {
		if old := a.under[node]; old != nil { // the node leads another shard by now: request that, too
			old.cancel()
			parts = append(parts, old.parts...)
		}
		a.ask(node, parts)
	}
	a.todo = nil
	return nil
}

func (a *watchRequests) ask(node sharding.NodeID, parts []wire.WatchPart) {
	r := a.request
	r.Parts, r.Shards = parts, splitShards(a.path.maps().Map())
	ctx, cancel := context.WithCancel(a.ctx)
	own := &watchRequest{parts: parts, shards: r.Shards, cancel: cancel}
	a.under[node] = own
	go func() {
		defer cancel()
		w := watchAnswer{node: node, ask: own}
		a.receive(ctx, &w, &r)
		select {
		case a.answers <- w:
		case <-a.ctx.Done():
		}
	}()
}

const (
	// othersWait limits how long others waits for nodes that do not answer.
	othersWait = 250 * time.Millisecond
	// maxOthersBytes is the size of events at which an answer is complete. Each node may exceed it by
	// one large value, and a message has at most 72 MiB.
	maxOthersBytes = 32 << 20
)

// others appends the events that the nodes that have not answered yet already have, as far as they
// fit.
func (a *watchRequests) others(ctx context.Context, served []wire.WatchedPart) []wire.WatchedPart {
	a.request.Wait, a.request.Most = 0, a.request.Most/max(1, len(a.under))
	for node, waiting := range a.under {
		waiting.cancel()
		a.ask(node, waiting.parts)
	}
	ctx, done := context.WithTimeout(ctx, othersWait)
	defer done()
	for len(a.under) > 0 && eventsSize(served) < maxOthersBytes {
		select {
		case w := <-a.answers:
			more, err := a.take(served, &w)
			if err != nil {
				return served // the next watch gets the error again
			}
			served = more
		case <-ctx.Done():
			return served
		}
	}
	return served
}

// take appends the parts that a node has served, and requests the others again.
func (a *watchRequests) take(served []wire.WatchedPart, w *watchAnswer) ([]wire.WatchedPart, error) {
	if w.release != nil {
		a.taken = append(a.taken, w.release)
	}
	if a.under[w.node] != w.ask {
		return served, nil // another request has replaced it
	}
	delete(a.under, w.node)
	redirected, err := a.path.noteWatchAnswer(w)
	if err != nil {
		return nil, err
	}
	resolves := w.ask.shards > 0 && hasSaved(w.ask.parts) // the answer has the positions of all shards of their lanes
	if resolves && slices.ContainsFunc(w.parts, func(got wire.WatchedPart) bool { return int(got.Shard) > w.ask.shards }) {
		w.err = errLacksShards // ask again with a newer map, which is being fetched
	}
	before := len(a.failed)
	for _, p := range w.ask.parts {
		i := slices.IndexFunc(w.parts, func(got wire.WatchedPart) bool { return got.Shard == p.Shard })
		switch {
		case w.err == nil && i < 0: // other parts were served first
			a.todo = append(a.todo, p)
		case w.err == nil && isSaved(w.parts[i].Next) && !isSaved(p.After) && splitShards(a.path.maps().Map()) > 0:
			a.todo = append(a.todo, p) // the events are those of a lane, but its other shards are requested by now
		case w.err == nil && isFinalRefusal(w.parts[i].Status, w.parts[i].Code):
			return nil, readError(w.parts[i].Code, w.parts[i].Detail)
		case w.err == nil && w.parts[i].Status == wire.StatusServed:
			if a.request.KeysOnly {
				w.parts[i].DropItems() // the node does not support the flag
			}
			served = append(served, w.parts[i])
			delete(a.failing, p.Shard)
		default:
			if seededbug.On(seededbug.WatchBeginsAnew) {
				p.After = wire.FromNow
			}
			a.failing[p.Shard] = true
			a.failed = append(a.failed, p)
		}
	}
	if w.err == nil && resolves {
		served = append(served, slices.DeleteFunc(w.parts, func(got wire.WatchedPart) bool {
			return slices.ContainsFunc(w.ask.parts, func(p wire.WatchPart) bool { return p.Shard == got.Shard })
		})...)
	}
	if len(a.failing) == 0 {
		a.backoff = backoff{pause: firstBackoff}
	}
	if len(a.failed) > before {
		a.again = time.Now().Add(a.backoff.next(redirected))
	}
	return served, nil
}

// splitShards returns the number of shards in a map if some have been split, else 0.
func splitShards(m *sharding.Map) int {
	if m == nil || m.Lanes == 0 {
		return 0
	}
	return len(m.Groups)
}

func (c *Coordinator) maps() *Coordinator { return c }

func (c *Coordinator) watchers(ctx context.Context, parts []wire.WatchPart) (map[sharding.NodeID][]wire.WatchPart, error) {
	t, err := c.table(ctx)
	if err != nil {
		return nil, err
	}
	byNode := make(map[sharding.NodeID][]wire.WatchPart)
	for _, p := range parts {
		if int(p.Shard) >= len(t.leaders) {
			c.RefreshSoon() // the caller may have a newer map
			return nil, fmt.Errorf("%w: a watch of shard %d, %d are known", kv.ErrUnavailable, p.Shard, len(t.byEpoch.Groups))
		}
		node := t.leader(p.Shard)
		byNode[node] = append(byNode[node], p)
	}
	return byNode, nil
}

func (c *Coordinator) watchNode(ctx context.Context, node sharding.NodeID, r *wire.WatchRequest) ([]wire.WatchedPart, error) {
	ctx, done := context.WithTimeout(ctx, r.Wait+c.cfg.AttemptTimeout)
	defer done()
	b, err := c.send(ctx, node, wire.MethodWatch, r.Append(nil))
	if err != nil {
		return nil, err
	}
	return wire.DecodeWatchAnswer(b)
}

func (c *Coordinator) noteWatchAnswer(w *watchAnswer) (redirected bool, err error) {
	t := c.routes.load()
	if w.err != nil {
		class := noAnswer(w.err, kv.ErrUnavailable)
		if errors.Is(class, kv.ErrAccessDenied) || errors.Is(class, transport.ErrClosed) {
			return false, class
		}
		for _, p := range w.ask.parts {
			if !errors.Is(class, kv.ErrBusy) {
				t.suspect(p.Shard, w.node)
			}
		}
		return errors.Is(class, transport.ErrNotSent), nil // another node may lead
	}
	for i := range w.parts {
		p := &w.parts[i]
		switch {
		case int(p.Shard) >= len(t.leaders): // the node has a newer map
			c.RefreshSoon()
		case p.Status != wire.StatusNotLeader:
		case t.redirect(p.Shard, w.node, p.Leader):
			redirected = true
		default:
			c.RefreshSoon() // the leader may be a node that only a newer map has
		}
	}
	return redirected, nil
}

func (t *Through) maps() *Coordinator { return t.Maps }

// watchers puts all parts into one request: the node that gets it finds their leaders.
func (t *Through) watchers(_ context.Context, parts []wire.WatchPart) (map[sharding.NodeID][]wire.WatchPart, error) {
	return map[sharding.NodeID][]wire.WatchPart{"": parts}, nil
}

func (t *Through) watchNode(ctx context.Context, _ sharding.NodeID, r *wire.WatchRequest) ([]wire.WatchedPart, error) {
	ctx, done := context.WithTimeout(ctx, r.Wait+leastAttempt)
	defer done()
	r.Forwards = true
	b, err := t.Call(ctx, wire.MethodWatch, r.Append(nil))
	if err != nil {
		return nil, readNoAnswer(err)
	}
	parts, err := wire.DecodeWatchAnswer(b)
	if err != nil {
		return nil, fmt.Errorf("%w: the answer: %w", kv.ErrUnavailable, err)
	}
	return parts, nil
}

func (t *Through) noteWatchAnswer(w *watchAnswer) (redirected bool, err error) {
	if w.err != nil && !Passes(w.err) {
		return false, w.err
	}
	if shards := len(t.Maps.Map().Groups); slices.ContainsFunc(w.parts, func(p wire.WatchedPart) bool { return int(p.Shard) > shards }) {
		t.Maps.RefreshSoon()
	}
	return false, nil
}
