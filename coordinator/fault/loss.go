package fault

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/sharding"
)

// Message is one of the two messages of a write. If either is lost, the outcome is unknown.
type Message uint8

// The messages.
const (
	Request Message = iota + 1 // without it, the write is not applied
	Answer                     // without it, the write is applied all the same
)

// The details of hidden results. A gateway may run in another process than the shard's leader, so only
// the error's text can tell it to break a connection.
const (
	noAnswer         = "no answer"
	brokenConnection = "no answer, because a fault broke the connection"
)

// callID identifies a write in all its shards, and in all its copies.
type callID struct{ Client, Seq uint64 }

// loss is the loss of a message of the next attempts to write. An attempt is a new write or a retry,
// and loses the message once in each shard.
type loss struct {
	Message  Message
	Attempts int      // how many attempts in a row lose the message
	Keys     []string // only shards that get one of these keys are hit; none: all shards are
	Breaks   bool     // a Redis client also loses its connection
	Switches bool     // the replacement or rename of a bucket counts as a write
	Keeps    bool     // lost requests are kept, to be delivered later
	Number   int      // identifies the loss among processes

	// Injector.mu guards these.
	fired    int                   // the attempts that have been hit
	broke    bool                  // a Redis client has lost its connection
	calls    map[callID]*hitCounts // the calls that have been hit
	requests []lostRequest
}

// lostRequest is a copy of a request that has not reached its shard.
type lostRequest struct {
	wire.Part
	ctx context.Context // has the request's values, such as its stamp
}

// hitCounts counts the messages that a call has lost.
type hitCounts struct {
	attempts int                    // the highest count of any shard
	shards   map[sharding.Shard]int // the count of each shard
}

// loseNext puts a loss in force, in place of an earlier one.
func (in *Injector) loseNext(l *loss) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.losses++
	l.Number = in.losses
	l.Keys = slices.Clone(l.Keys)
	l.calls = make(map[callID]*hitCounts)
	in.loss = l
}

// fired returns how many attempts a loss has hit. One that is to break a connection counts only if it has.
func (in *Injector) fired(l *loss) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if l.Breaks && !l.broke {
		return 0
	}
	return l.fired
}

// hitShards returns the shards in which a loss has hit a call.
func (in *Injector) hitShards(l *loss) (shards []sharding.Shard) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, h := range l.calls {
		shards = slices.AppendSeq(shards, maps.Keys(h.shards))
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

var errOtherProcess = errors.New("another process has the request")

// deliver proposes the requests that a loss has kept from a shard. It fails unless the node leads the shard, and can
// safely be repeated.
func (in *Injector) deliver(ctx context.Context, to Leader, l *loss, s sharding.Shard) error {
	in.mu.Lock()
	requests := slices.DeleteFunc(slices.Clone(l.requests), func(r lostRequest) bool { return r.Shard != s })
	in.mu.Unlock()
	if len(requests) == 0 {
		return errOtherProcess
	}

	for _, request := range requests {
		if err := request.propose(ctx, to); err != nil {
			return err
		}
	}
	return nil
}

func (request lostRequest) propose(ctx context.Context, to Leader) error {
	stamped, cancel := context.WithCancel(request.ctx)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()

	wait, err := to.Propose(stamped, request.Shard, request.Commands)
	if err != nil {
		return err
	}
	results := wait(ctx)
	pending := func(r wire.Result) bool {
		return isUndecided(r) && !r.Forgotten && r.Detail != wire.ErrAbandoned.Error()
	}
	if len(results) < len(request.Commands) || slices.ContainsFunc(results, pending) {
		return errors.New("the shard has not decided on the request")
	}
	return nil
}

// BreaksConnection reports whether a gateway must close its client's connection instead of replying with
// the error of a write.
func (in *Injector) BreaksConnection(err error) bool {
	if !strings.Contains(err.Error(), brokenConnection) {
		return false
	}
	in.meet(encounter{Kind: brokeConnection})
	return true
}

// hits reports whether a call loses its message in a shard. Only a final answer counts against Attempts.
func (in *Injector) hits(ctx context.Context, l *loss, s sharding.Shard, commands [][]byte, final bool) bool {
	if len(l.Keys) > 0 && !slices.ContainsFunc(commands, l.hasKey) {
		return false
	}
	hit := in.meet(encounter{Kind: mayLoseWrite, Loss: l.Number, Call: callOf(commands[0]), Shard: s, Final: final})
	if hit && final && l.Keeps {
		in.mu.Lock()
		defer in.mu.Unlock()
		l.keep(ctx, s, commands)
	}
	return hit
}

// count is hits for a call that has one of the keys.
func (l *loss) count(call callID, s sharding.Shard, final bool) bool {
	h := l.calls[call]
	if h == nil {
		h = &hitCounts{shards: make(map[sharding.Shard]int)}
	}
	newAttempt := h.shards[s] == h.attempts // otherwise another shard has already counted it
	if newAttempt && l.fired == l.Attempts {
		return false
	}
	if !final {
		return true
	}
	if newAttempt {
		l.fired++
		h.attempts++
	}
	h.shards[s]++
	l.calls[call] = h
	return true
}

// keep copies a lost request, whose buffer the node may reuse.
func (l *loss) keep(ctx context.Context, s sharding.Shard, commands [][]byte) {
	request := lostRequest{wire.Part{Shard: s}, context.WithoutCancel(ctx)}
	for _, c := range commands {
		request.Commands = append(request.Commands, bytes.Clone(c))
	}
	l.requests = append(l.requests, request)
}

func (l *loss) hasKey(command []byte) bool {
	w, _ := codec.DecodeWrite(command) // the node has checked it
	for {
		key, _, ok := w.Next()
		if !ok || slices.Contains(l.Keys, string(key)) {
			return ok
		}
	}
}

func (l *loss) detail() string {
	if l.Breaks {
		return brokenConnection
	}
	return noAnswer
}
