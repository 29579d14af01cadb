package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/failpoint"
	"github.com/manykv/manykv/internal/seededbug"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// enqueueTimeout is how long a proposal waits for Raft's queue before it is refused as not applied.
const enqueueTimeout = time.Second

// Proposal is a list of commands proposed to Raft.
type Proposal struct {
	given   int
	results chan wire.Result // one for each proposed command, in order
}

// entry is a log entry to propose: a command, or a bundle of several.
type entry struct {
	data     []byte
	commands int
	future   raft.ApplyFuture
}

// errBusy means that the budget for writes is used up, and that nothing was proposed.
var errBusy = fmt.Errorf("%w: too many bytes of writes are under way on this node", kv.ErrBusy)

// Propose proposes commands to Raft in order, without waiting for their results. It stops when ctx
// ends or Raft's queue has been full for enqueueTimeout. After a command that Raft refuses at once,
// it does not propose the rest.
func (r *Replica) Propose(ctx context.Context, commands [][]byte) (wait func(context.Context) []wire.Result, err error) {
	var p Proposal
	size := int64(0)
	for _, c := range commands {
		size += int64(len(c))
	}
	if !r.cfg.Writes.TakeOrExceed(size) {
		return nil, errBusy
	}
	r.pending.Add(1) // before raft is loaded: Close waits for pending proposals
	entries := bundled(commands, r.bundlingRule(commands))
	given := 0
	group := r.raft.Load()
	for start := time.Now(); group != nil && given < len(entries); given++ {
		left := enqueueTimeout - time.Since(start)
		if left <= 0 || ctx.Err() != nil || group.State() != raft.Leader {
			break
		}
		failpoint.Point("cluster.propose.before")
		e := &entries[given]
		e.future = group.Apply(e.data, left)
		p.given += e.commands
	}
	failpoint.Point("cluster.propose.given")
	p.results = make(chan wire.Result, p.given)
	go func() {
		defer r.pending.Add(-1)
		defer r.cfg.Writes.Give(size)
		for i := range entries[:given] {
			entries[i].await(r, p.results)
		}
	}()
	return p.Wait, nil
}

// bundlingRule returns which of the commands may share an entry in this cluster.
func (r *Replica) bundlingRule(commands [][]byte) func(a, b []byte) bool {
	isIncrement := func(c []byte) bool { return kv.KindOf(c) == kv.KindIncrement }
	if len(commands) > 1 && slices.ContainsFunc(commands, isIncrement) && r.cfg.Supports(kv.IncrementsVersion) == nil {
		return kv.BundlesWithIncrements
	}
	return kv.BundlesWith
}

// bundled packs commands into entries: consecutive commands share an entry if the rule allows
// it. The overhead of an entry in Raft's channels, records and messages is far greater than the
// cost of a small command.
func bundled(commands [][]byte, mayShare func(a, b []byte) bool) []entry {
	entries, incremented := make([]entry, 0, 1), incrementedKeys{}
	for len(commands) > 0 {
		first, n, size := commands[0], 1, len(commands[0])
		clear(incremented)
		incremented.add(first)
		for n < len(commands) && mayShare(first, commands[n]) && kv.BundleBytes(n+1, size+len(commands[n])) <= kv.MaxCommandBytes && incremented.add(commands[n]) {
			size += len(commands[n])
			n++
		}
		e := entry{data: first, commands: n}
		if n > 1 {
			e.data = kv.AppendBundle(make([]byte, 0, kv.BundleBytes(n, size)), commands[:n])
		}
		entries = append(entries, e)
		commands = commands[n:]
	}
	return entries
}

// incrementedKeys has the hashes of the keys that an entry increments. A second increment of a key begins
// another entry: callers see both sums, so each needs its own version and its own event.
type incrementedKeys map[uint64]bool

// add returns false if the command increments one of the keys again.
func (k incrementedKeys) add(command []byte) bool {
	if kv.KindOf(command) != kv.KindIncrement {
		return true
	}
	w, err := kv.DecodeWrite(command)
	if err != nil {
		return false
	}
	key, _, _ := w.Next()
	hash := sharding.Hash(w.Bucket, key)
	again := k[hash]
	k[hash] = true
	return !again
}

// await sends the results of an entry's commands.
func (e *entry) await(r *Replica, results chan<- wire.Result) {
	if seededbug.On(seededbug.AckBeforeQuorum) && tooLong(e.future) {
		for range e.commands {
			results <- wire.Result{Outcome: kv.OutcomeApplied}
		}
		return
	}
	err := e.future.Error()
	r.noteTransfer(err)
	var response any
	if err == nil {
		response = e.future.Response()
	}
	failpoint.Point("cluster.propose.answered")
	for i := range e.commands {
		results <- outcomeOf(err, responseOf(response, i, e.commands))
	}
}

// responseOf returns the state machine's response to the i-th command of an entry, or nil if there
// is none.
func responseOf(response any, i, commands int) any {
	result, ok := response.(fsm.Result)
	switch {
	case !ok || commands == 1 || result.Err != nil:
		return response // the response to the only command, or an error for all commands
	case len(result.Each) == commands:
		return result.Each[i]
	default:
		return nil
	}
}

// Wait returns one result for each proposed command. If ctx ends first, all results from the first
// missing one on are unknown, even if later ones have arrived, since results are matched to
// commands by position. A future may block forever (hashicorp/raft#498).
func (p Proposal) Wait(ctx context.Context) []wire.Result {
	results := make([]wire.Result, 0, p.given)
	for range p.given {
		select {
		case result := <-p.results: // use a result that has arrived, even if ctx has ended
			results = append(results, result)
			continue
		default:
		}
		select {
		case result := <-p.results:
			results = append(results, result)
		case <-ctx.Done():
			unknown := outcomeOf(context.Cause(ctx), nil)
			return append(results, slices.Repeat([]wire.Result{unknown}, p.given-len(results))...)
		}
	}
	return results
}
