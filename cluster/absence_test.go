package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// transactions does what a node's gateway does for WATCH and EXEC.
type transactions struct {
	*coordinator.GatewayReader
	*coordinator.GatewayWriter
	bucket uint64
}

func transactionsOf(n *Node, bucket uint64) transactions {
	return transactions{coordinator.NewGatewayReader(n.coord.Reader), coordinator.NewGatewayWriter(n.coord, n.coord.NewSessions()), bucket}
}

func (x transactions) watch(t *testing.T, keys ...string) []kv.Change {
	t.Helper()
	checks, err := x.Checks(t.Context(), x.bucket, keys)
	testkit.Must(t, err)
	return checks
}

func (x transactions) exec(ctx context.Context, checks []kv.Change, changes ...kv.Change) error {
	return second(x.Change(ctx, x.bucket, slices.Concat(checks, changes)))
}

func wantExisted(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, coordinator.ErrExisted) {
		t.Errorf("got %v, want %v", err, coordinator.ErrExisted)
	}
}

// setAndDelete returns changes after which a key has existed.
func setAndDelete(key string) []kv.Change {
	return []kv.Change{{Key: key, Do: kv.ChangeSet}, {Key: key, Do: kv.ChangeDelete}}
}

// checkAbsences runs transactions that watch a missing key, while a client does something else.
func checkAbsences(t *testing.T, x transactions, b *client.Bucket) {
	ctx := t.Context()
	for _, c := range []struct {
		name      string
		meanwhile func(key string) error
		want      error
	}{
		{"nothing", func(string) error { return nil }, nil},
		{"set", func(key string) error { return b.Set(ctx, key, nil) }, coordinator.ErrExisted},
		{"set and deleted", func(key string) error { return errors.Join(b.Set(ctx, key, nil), b.Delete(ctx, key)) }, coordinator.ErrExisted},
		{"one command", func(key string) error { return second(b.Change(ctx, setAndDelete(key)...)) }, coordinator.ErrExisted},
		{"expired", func(key string) error {
			defer testkit.Await(t, "the expiry", func() bool { exists, err := b.Exists(ctx, key); return !exists && err == nil })
			return b.Expiring(time.Millisecond).Set(ctx, key, nil)
		}, coordinator.ErrExisted},
		{"deleted", func(key string) error { return b.Delete(ctx, key) }, nil},
		{"many others", func(string) error {
			others := taggedSets("a", 20_000, 10, 'v')
			return errors.Join(second(b.Change(ctx, others...)), second(b.Change(ctx, deletesOf(others)...)))
		}, nil},
	} {
		key, result := "{a}lock "+c.name, kv.Change{Key: "{a}result " + c.name, Do: kv.ChangeSet}
		checks := x.watch(t, key)
		testkit.Must(t, c.meanwhile(key))
		stale := kv.Change{Key: result.Key, Check: true, Version: 1}
		if err := x.exec(ctx, checks, stale, kv.Change{Key: key, Do: kv.ChangeSet}); !errors.Is(err, kv.ErrConflict) || errors.Is(err, coordinator.ErrExisted) != (c.want != nil) {
			t.Errorf("%s, with another conflict: got %v", c.name, err)
		}
		sets := []coordinator.ChangeSet{{Changes: checks}, {Changes: x.watch(t, "{a}unrelated")}}
		x.ChangeEach(ctx, x.bucket, sets)
		if !errors.Is(sets[0].Err, c.want) || sets[1].Err != nil {
			t.Errorf("%s, only checks: got %v and %v, want %v and no error", c.name, sets[0].Err, sets[1].Err, c.want)
		}
		err := x.exec(ctx, checks, result)
		if applied, _ := b.Exists(ctx, result.Key); !errors.Is(err, c.want) || errors.Is(err, kv.ErrUnknown) || applied != (c.want == nil) {
			t.Errorf("%s: got %v, applied: %t; want %v", c.name, err, applied, c.want)
		}
	}
	version, err := b.Change(ctx, kv.Change{Key: "{a}there", Do: kv.ChangeSet})
	testkit.Must(t, err)
	if got := x.watch(t, "{b}no", "{a}there", "{c}no"); got[1].Version != version || got[1].Absence != 0 || got[0].Absence == 0 || got[2].Absence == 0 {
		t.Errorf("got the checks %+v, want version %d between two absences", got, version)
	}
	if _, err := b.Change(ctx, x.watch(t, "{a}no")...); !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("an absence from a client: got %v, want %v", err, kv.ErrInvalid)
	}
}

func TestAbsencesInTheOldestFormat(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startInOldestFormat(t)
		_, b, id := taggedBucket(t, c, "locks")
		checkAbsences(t, transactionsOf(c.Nodes[0], id), b)
	})
}

func TestAbsences(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startSplittable(t, 3, 1)
		_, b, id := taggedBucket(t, c, "locks")
		leader := c.leaderOfShard(1)
		x := transactionsOf(c.Nodes[(leader+1)%3], id)
		checkAbsences(t, x, b)

		step(t, "in a large change", func(t *testing.T) {
			sets, checks := taggedSets("a", 3, 200_000, 'v'), x.watch(t, "{a}large")
			version, err := x.Change(t.Context(), id, slices.Concat(checks, sets))
			testkit.Must(t, err)
			testkit.Must(t, x.exec(t.Context(), nil, setAndDelete("{a}large")...))
			wantExisted(t, x.exec(t.Context(), checks, taggedSets("a", 3, 200_000, 'w')...))
			wantVersion(t, b, sets, version)
		})
		step(t, "behind an entry that is not applied yet", func(t *testing.T) { c.absenceBehindAWrite(t, x) })
		step(t, "in a race", func(t *testing.T) { c.raceForAbsences(t, id) })

		checks := x.watch(t, "{a}failover")
		testkit.Must(t, x.exec(t.Context(), nil, setAndDelete("{a}failover")...))
		c.Halt(leader)
		x.watch(t, "{a}failover")
		wantExisted(t, x.exec(t.Context(), checks))
		c.Start(leader)
		testkit.Eventually(t, func() string { return c.differ(1) })
	})
}

// absenceBehindAWrite proposes a write and a check together, so the store cannot know of the first when the leader decides.
func (c *testCluster) absenceBehindAWrite(t *testing.T, x transactions) {
	for i, before := range []struct {
		changes func(key string) []kv.Change
		want    uint64
	}{
		{setAndDelete, codec.ExistedValue},
		{func(key string) []kv.Change { return append(setAndDelete(key), taggedSets("a", 2, 200_000, 'v')...) }, codec.ExistedValue},
		{func(key string) []kv.Change {
			return []kv.Change{{Key: key, Check: true, Version: 1, Do: kv.ChangeSet}}
		}, 0},
	} {
		key, session := fmt.Sprint("{a}behind", i), uint64(1000+i)
		commands := slices.Concat(
			codec.CutChange(codec.Origin{Client: session, Seq: 1}, x.bucket, before.changes(key), kv.MaxCommandBytes, sharding.HashString),
			codec.CutChange(codec.Origin{Client: session, Seq: 2}, x.bucket, x.watch(t, key), kv.MaxCommandBytes, sharding.HashString))
		wait, err := c.Nodes[c.leaderOfShard(1)].replica(1).Propose(t.Context(), commands)
		testkit.Must(t, err)
		results := wait(t.Context())
		if len(results) < len(commands) {
			t.Fatalf("write %d has only the results %v", i, results)
		}
		if got := results[len(results)-1]; before.want != 0 && got.Value != before.want || before.want == 0 && got.Outcome != kv.OutcomeApplied {
			t.Errorf("write %d: the check has the result %+v", i, got)
		}
	}
}

// raceForAbsences increments a counter in transactions that watch only a lock, which each of them sets and deletes.
// If a check missed one, an increment would be lost.
func (c *testCluster) raceForAbsences(t *testing.T, bucket uint64) {
	const workers, each = 6, 40
	ctx := t.Context()
	read := func(x transactions) (n int, err error) {
		value, _, _, err := x.GetVersion(ctx, bucket, "{a}counter")
		return len(value), err
	}
	increment := func(x transactions) error {
		checks, err := x.Checks(ctx, bucket, []string{"{a}lock"})
		n, readErr := read(x)
		if err := errors.Join(err, readErr); err != nil {
			return err
		}
		return x.exec(ctx, checks, append(setAndDelete("{a}lock"), kv.Change{Key: "{a}counter", Do: kv.ChangeSet, Value: make([]byte, n+1)})...)
	}
	var all sync.WaitGroup
	for i := range workers {
		x := transactionsOf(c.Nodes[i%len(c.Nodes)], bucket)
		all.Go(func() {
			for done := 0; done < each; {
				if err := increment(x); err == nil {
					done++
				} else if !errors.Is(err, kv.ErrConflict) {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	if n, err := read(transactionsOf(c.Nodes[0], bucket)); n != workers*each || err != nil {
		t.Errorf("the counter is %d, %v; want %d", n, err, workers*each)
	}
}
