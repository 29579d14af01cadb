package status

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/terminal"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// valid returns the result of a change of a map that cannot fail.
func valid(m *sharding.Map, err error) *sharding.Map {
	if err != nil {
		panic(err)
	}
	return m
}

// joined returns the map with more nodes.
func joined(m *sharding.Map, nodes int) *sharding.Map {
	for range nodes {
		i := len(m.Nodes)
		m = valid(m.WithNode(sharding.Node{ID: nodeName(i), Storage: uint64(i + 1), Addr: fmt.Sprintf("10.0.0.%d:7400", i+1)}))
	}
	return m
}

func reserved(m *sharding.Map, s sharding.Shard) *sharding.Map {
	return valid(m.WithReserved(s, m.Group(s).Range.Middle()))
}

// These functions change the answers of healthy nodes.

func healthy([]client.Status) {}

func n2Down(a []client.Status) { silence(a[1:2]) }

func n2Off(a []client.Status) { a[1].Status.AutoSplit = coordinator.AutoSplitOff }

func notUpgraded(a []client.Status) {
	for i := range a {
		a[i].Status.ClusterVersion = kv.ChangesVersion
	}
}

func n2Released(a []client.Status) {
	notUpgraded(a)
	a[1].Status.NewestVersion = kv.ChangesVersion
}

func firstOversized(a []client.Status) { a[0].Status.Shards[1].Bytes = sharding.SplitBytes + 1 }

func TestShardListExplainsSplits(t *testing.T) {
	const few = "due to split: " + tooFewShards
	enough, grown := evenMap(3, 8), joined(evenMap(3, 7), 1)
	for _, c := range []struct {
		name     string
		m        *sharding.Map
		change   func([]client.Status)
		shards   string // those with a reason
		obstacle string
		waits    bool // for a split
	}{
		{"nothing due", enough, healthy, "", "", false},
		{"a new node", grown, healthy, "2 " + few, "", true},
		{"too large", enough, firstOversized, "1 due to split: over 8 GiB", "", true},
		{"splitting for a new node", reserved(grown, 2), healthy, "2 splitting into 2 and 8: " + tooFewShards, "", true},
		{"splitting for its size", reserved(enough, 1), firstOversized, "1 splitting into 1 and 9: over 8 GiB", "", true},
		{"splitting by hand", reserved(enough, 1), healthy, "1 splitting into 1 and 9: " + requested, "", true},
		{"before the upgrade", grown, notUpgraded, "2 " + few, "", true},
		{
			"a released node", enough, n2Released, "",
			"no shard can split: splits need format version 5, which waits for n002 (its program reads formats up to version 3: update it)", false,
		},
		{
			"held back", grown, func(a []client.Status) { notUpgraded(a); a[2].Status.AllowedVersion = 4 }, "2 " + few,
			"no shard can split: splits need format version 5, which waits for n003 (its setting cluster_version is 4)", false,
		},
		{"turned off", grown, n2Off, "2 " + few, "no shard splits automatically: auto_split is off on n002", false},
		{"a node is down", grown, n2Down, "2 no leader, due to split, n002 unreachable: " + tooFewShards, "shard 2 cannot split: node n002 is unreachable", false},
		{
			"a node goes down", reserved(enough, 1), n2Down, "1 splitting into 1 and 9, n002 unreachable: " + requested,
			"shard 1 cannot split: node n002 is unreachable", false,
		},
		{"the limit", evenMap(3, sharding.ShardLimit), firstOversized, "", "no shard can split: the cluster has reached the limit of 1024 shards", false},
	} {
		answers := answersOf(c.m)
		c.change(answers)
		v := newView(answers, c.m)
		var shards []string
		for _, s := range v.ShardList() {
			if s.Reason != "" {
				shards = append(shards, fmt.Sprintf("%d %s: %s", s.Shard, s.State, s.Reason))
			}
		}
		if got := strings.Join(shards, "; "); got != c.shards {
			t.Errorf("%s: got the shards %q, want %q", c.name, got, c.shards)
		}
		if got := strings.Join(v.SplitObstacles(), "; "); got != c.obstacle {
			t.Errorf("%s: got the obstacle %q, want %q", c.name, got, c.obstacle)
		}
		if got := v.nextSplit(v.sizes()); (got != "") != c.waits {
			t.Errorf("%s: got the next split %q, want one: %t", c.name, got, c.waits)
		}
	}
}

// growing is a cluster that takes one step after every second view, so that some views show it between two steps.
type growing struct {
	m      *sharding.Map
	change func([]client.Status)
	splits bool // it splits shards that are due
	views  int
}

func (g *growing) Status(context.Context) ([]client.Status, error) {
	if g.views++; g.views%2 == 0 {
		g.step()
	}
	answers := answersOf(g.m)
	g.change(answers)
	return answers, nil
}

func (g *growing) Nodes(context.Context) (*sharding.Map, error) { return g.m, nil }

func (g *growing) step() {
	switch due, moves := g.m.DueSplits(nil), g.m.Moves(); {
	case g.m.Splitting() != nil:
		g.m = valid(g.m.WithPublished(g.m.Splitting().Shard, 1))
	case len(moves) > 0:
		g.m = valid(g.m.WithMoved(moves[0].Shard))
	case g.splits && len(due) > 0:
		g.m = reserved(g.m, due[0].Shard)
	default:
		for _, mv := range g.m.NextMoves(nil, nil) {
			g.m = valid(g.m.WithMove(mv))
		}
	}
}

func (g *growing) settled(shards int) bool {
	return len(g.m.Groups) == shards && g.m.Splitting() == nil && len(g.m.Moves())+len(g.m.NextMoves(nil, nil)) == 0
}

func TestAddingANodeSaysWhatWillHappenAndWaitsForIt(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func([]client.Status)
		splits bool
		shards int
		says   []string
	}{
		{"splits", healthy, true, 8, []string{"2 shards will be split, and n004 will get replicas of about 75% of the data (1.2 GB)\n"}},
		{"turned off", n2Off, false, 6, []string{"n004 will get replicas of about 67% of the data (1.1 GB)\nno shard splits automatically: auto_split is off on n002\n"}},
		{"a released node", n2Released, false, 6, []string{"n004 will get", "update it)\n"}},
		{"an unknown obstacle", healthy, false, 6, []string{"2 shards will be split", "is due to split, but nothing has changed for 45s: not waiting for it\n"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			before := evenMap(3, 6)
			g := &growing{m: joined(before, 1), change: c.change, splits: c.splits}
			var said strings.Builder
			start := time.Now()
			err := Adding(before, "alias:7400").Await(t.Context(), time.Hour, g, &terminal.Terminal{Err: &terminal.Output{Writer: &said}})
			if err != nil || !g.settled(c.shards) {
				t.Errorf("%s: got %v with %+v, want %d shards and nothing left to do", c.name, err, g.m.Groups, c.shards)
			}
			if got := said.String(); !strings.HasPrefix(got, c.says[0]) || !strings.HasSuffix(got, c.says[len(c.says)-1]) {
				t.Errorf("%s: got\n%swant %q", c.name, got, c.says)
			}
			if waited := time.Since(start) > splitPatience; waited != (c.name == "an unknown obstacle") {
				t.Errorf("%s: it took %v", c.name, time.Since(start))
			}
		})
	}
}

func TestAClusterIsNotHealthyBetweenSplitsAndMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &growing{m: joined(evenMap(3, 6), 3), change: healthy, splits: true}
		if _, err := AwaitHealthy(t.Context(), time.Minute, g, nil); err != nil || !g.settled(12) {
			t.Errorf("got %v with %+v, want 12 shards and nothing left to do", err, g.m.Groups)
		}
	})
}

func TestProgressCountsParallelMoves(t *testing.T) {
	g := &growing{m: joined(evenMap(3, 12), 3)}
	for len(g.m.Moves()) < 2 { // the meta group grows first
		g.step()
	}
	v := newView(answersOf(g.m), g.m)
	if got, want := (&NodeChange{}).left(v, v.forecast().moves), "moving 3 shards, 15 to go"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// racing is a cluster whose map changes while it is asked to split a shard.
type racing struct {
	growing
	next    *sharding.Map
	refusal error
}

func (r *racing) SplitShard(context.Context, sharding.Shard) (sharding.Shard, error) {
	if r.m = r.next; r.refusal != nil {
		return 0, r.refusal
	}
	return 42, nil
}

func TestASplitByHandBesideAutomaticOnes(t *testing.T) {
	m := evenMap(4, 8)
	other, same := reserved(m, 2), reserved(m, 1)
	moving := valid(m.WithMove(sharding.Move{Shard: 1, Adding: nodeName(3)}))
	for _, c := range []struct {
		name      string
		now, next *sharding.Map
		refusal   error
		want      string
		again     bool
	}{
		{"alone", m, same, nil, "42 <nil>", false},
		{"another shard splits", other, nil, nil, "shard 2 is splitting", true},
		{"it moves", moving, nil, nil, "shard 1 is moving", true},
		{"it splits", same, nil, nil, "shard 1 is already splitting", false},
		{"it has split", valid(same.WithPublished(1, 1)), nil, nil, "shard 1 has been split in the meantime", false},
		{"another shard came first", m, valid(other.WithPublished(2, 1)), kv.ErrInvalid, "busy", true},
		{"the cluster came first", m, same, kv.ErrInvalid, "shard 1 is already splitting", false},
		{"refused", m, m, kv.ErrAccessDenied, kv.ErrAccessDenied.Error(), false},
		{"no answer", m, other, kv.ErrUnknown, kv.ErrUnknown.Error(), false},
	} {
		child, err := beginSplit(t.Context(), &racing{growing{m: c.now, change: healthy}, c.next, c.refusal}, m, 1)
		if got := fmt.Sprint(child, " ", err); !strings.Contains(got, c.want) || errors.Is(err, errBusy) != c.again {
			t.Errorf("%s: got %s, want %s, and another attempt: %t", c.name, got, c.want, c.again)
		}
	}
}

func TestASplitByHandFailsAtOnceIfItCannotHappen(t *testing.T) {
	m := evenMap(4, 8)
	for want, change := range map[string]func([]client.Status){"node n002 is unreachable": n2Down, "update it": n2Released} {
		if _, err := beginSplit(t.Context(), &racing{growing: growing{m: m, change: change}}, m, 1); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

func TestReasonsTakeNoLinesFromOtherShards(t *testing.T) {
	m := joined(evenMap(3, 7), 1)
	var out strings.Builder
	PrintShards(&terminal.Output{Writer: &out, Width: 100}, newView(answersOf(m), m).ShardList())
	lines := strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
	if len(lines) != 1+8+2 || !slices.Contains(lines, "    "+tooFewShards) {
		t.Errorf("got\n%swant a line for each shard, and one each for the reason and its heading", &out)
	}
}

// BenchmarkLargestForecast has 30 nodes join the cluster.
func BenchmarkLargestForecast(b *testing.B) {
	m := evenMap(98, sharding.MaxShards)
	for s := sharding.Shard(1); len(m.Groups) < sharding.ShardLimit; s++ {
		m = valid(m.WithSplit(s, m.Group(s).Range.Middle()))
	}
	m = joined(m, 30)
	v := newView(answersOf(m), m)
	for b.Loop() {
		v.forecast()
	}
}
