package replica

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// Commands that may share an entry do so, in order and within the size limit. The others get their
// own.
func TestCommandsShareEntries(t *testing.T) {
	set := func(bytes int) []byte {
		return codec.AppendSet(nil, codec.Origin{}, 1, []kv.Pair{{Key: "k", Value: make([]byte, bytes)}})
	}
	del := codec.AppendDelete(nil, codec.Origin{}, 1, []string{"k"})
	other := codec.AppendDelete(nil, codec.Origin{Client: 7, Seq: 1}, 1, []string{"k"})
	incr := codec.AppendIncrement(nil, codec.Origin{}, 1, "k", 1)
	swap := codec.AppendSwap(nil, codec.Origin{}, 1, 1, kv.Pair{Key: "k"})
	small := set(1)
	half := set(kv.MaxCommandBytes/2 - 100)
	whole := set(kv.MaxCommandBytes - 100)
	for _, c := range []struct {
		name     string
		commands [][]byte
		want     []int // number of commands in each entry
	}{
		{"none", nil, nil},
		{"one", [][]byte{small}, []int{1}},
		{"several", [][]byte{small, del, small}, []int{3}},
		{"what reads, between", [][]byte{small, small, incr, del, del, swap, swap, small}, []int{5, 1, 1, 1}},
		{"two clients", [][]byte{small, del, other, other, del}, []int{2, 2, 1}},
		{"as large as may be", [][]byte{half, half, half, whole, whole, small, small}, []int{2, 1, 1, 1, 2}},
	} {
		var got []int
		var back [][]byte
		for _, e := range bundled(c.commands, codec.BundlesWith) {
			got = append(got, e.commands)
			commands := [][]byte{e.data}
			if e.commands > 1 {
				var err error
				commands, err = codec.DecodeBundle(e.data)
				testkit.Must(t, err)
			}
			if len(e.data) > kv.MaxCommandBytes || len(commands) != e.commands {
				t.Errorf("%s: an entry of %d bytes and %d commands, want at most %d bytes and %d commands", c.name, len(e.data), len(commands), kv.MaxCommandBytes, e.commands)
			}
			back = append(back, commands...)
		}
		if !slices.Equal(got, c.want) || !slices.EqualFunc(back, c.commands, bytes.Equal) {
			t.Errorf("%s: entries of %d commands, want %d, all of them in order", c.name, got, c.want)
		}
	}
}

func TestNoEntryIncrementsAKeyTwice(t *testing.T) {
	var commands [][]byte
	for _, key := range []string{"a", "b", "c", "b", "a"} {
		commands = append(commands, codec.AppendIncrement(nil, codec.Origin{}, 1, key, 1))
	}
	r := &Replica{cfg: &Config{}}
	if got := len(bundled(commands, r.bundlingRule(commands))); got != 2 {
		t.Errorf("got %d entries, want 2", got)
	}
}

// Clients share an entry only with different keys: watchers see the writes of each.
func TestClientsShareEntries(t *testing.T) {
	set := func(client uint64, keys ...string) []byte {
		return codec.AppendDelete(nil, codec.Origin{Client: client, Seq: 1}, 1, keys)
	}
	var many [][]byte
	for client := range uint64(100) {
		many = append(many, set(client+1, fmt.Sprint(client)))
	}
	for _, c := range []struct {
		name     string
		commands [][]byte
		want     []int
	}{
		{"different keys", [][]byte{set(1, "a"), set(2, "b"), set(1, "a")}, []int{3}},
		{"the same key", [][]byte{set(1, "a", "b"), set(1, "c"), set(2, "d", "b"), set(3, "a")}, []int{2, 2}},
		{"too many clients", many, []int{64, 36}},
	} {
		r := &Replica{cfg: &Config{}}
		var got []int
		for _, e := range bundled(c.commands, r.bundlingRule(c.commands)) {
			got = append(got, e.commands)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: entries of %d commands, want %d", c.name, got, c.want)
		}
	}
}

// decidedFuture is Raft's answer to an entry.
type decidedFuture struct {
	raft.ApplyFuture
	err      error
	response any
}

func (f decidedFuture) Error() error  { return f.err }
func (f decidedFuture) Response() any { return f.response }

// Each command of an entry gets a result: its own, or that of the entry.
func TestEachCommandOfAnEntryHasAResult(t *testing.T) {
	unknown := [3]kv.Outcome{kv.OutcomeUnknown, kv.OutcomeUnknown, kv.OutcomeUnknown}
	refused := [3]kv.Outcome{kv.OutcomeNotApplied, kv.OutcomeNotApplied, kv.OutcomeNotApplied}
	each := []fsm.Result{{Value: 1}, {Err: kv.ErrNoSuchStore}, {Value: 3}}
	for _, c := range []struct {
		name   string
		future decidedFuture
		want   [3]kv.Outcome
	}{
		{"each", decidedFuture{response: fsm.Result{Each: each}}, [3]kv.Outcome{kv.OutcomeApplied, kv.OutcomeNotApplied, kv.OutcomeApplied}},
		{"refused as a whole", decidedFuture{response: fsm.Result{Err: kv.ErrInvalid}}, refused},
		{"failed", decidedFuture{response: fsm.Result{Err: errors.New("disk on fire")}}, unknown},
		{"lost", decidedFuture{err: raft.ErrLeadershipLost}, unknown},
		{"refused by raft", decidedFuture{err: raft.ErrNotLeader}, refused},
		{"results are missing", decidedFuture{response: fsm.Result{Each: each[:2]}}, unknown},
		{"no results", decidedFuture{response: fsm.Result{}}, unknown},
	} {
		results := make(chan wire.Result, len(c.want))
		(&entry{commands: len(c.want), future: c.future}).await(&Replica{}, func(r wire.Result) { results <- r })
		for i, want := range c.want {
			if got := <-results; got.Outcome != want || want == kv.OutcomeApplied && got.Value != each[i].Value {
				t.Errorf("%s, command %d: %+v, want outcome %d", c.name, i, got, want)
			}
		}
	}
}
