package backup

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strconv"
	"time"

	"filippo.io/age"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// simSnapshot is a copy of the archive, with what it offers.
type simSnapshot struct {
	taken   Moment
	archive *Archive
	periods []Period
	intact  bool // whether the list has reported no damage
}

// archive returns a snapshot of the archive.
func (s *simulation) archive() *Archive {
	p := s.target.snapshot()
	if s.key != nil {
		p.identities = []age.Identity{s.key}
	}
	a, err := p.Archive(s.t.Context())
	testkit.Must(s.t, err)
	return a
}

// archivedUntil returns the end of the last segment but one, since a fault may take the last.
func (s *simulation) archivedUntil() Moment {
	a := s.archive()
	m, err := a.peek(s.t.Context(), a.segments[len(a.segments)-2])
	testkit.Must(s.t, err)
	return m.Chain.Until
}

// check takes a snapshot, which must offer all owed moments up to one, and returns its periods.
func (s *simulation) check(until Moment) []Period {
	s.expire()
	a := s.archive()
	_, periods, err := a.Periods(s.t.Context())
	s.note("CHECK: %v, %v", periods, err)
	if err != nil && (!s.damaged || !errors.Is(err, ErrDamaged)) {
		s.t.Fatalf("the list fails without cause: %v", err)
	}
	for at := until; at >= s.owedFrom; at -= 100 {
		if !hasMoment(periods, at) && !slices.ContainsFunc(s.excused, func(g Gap) bool { return g.contains(at) }) {
			s.t.Fatalf("%s was lost without cause: got %v, want all from %s on except %v",
				at, periods, s.owedFrom, s.excused)
		}
	}
	if len(periods) == 0 && !s.damaged {
		s.t.Fatal("the latest moment was lost without cause")
	}
	snapshot := simSnapshot{taken: s.cluster.now(), archive: a, periods: periods, intact: err == nil}
	s.snapshots = append(s.snapshots, snapshot)
	return periods
}

// checkRestores restores moments of all snapshots. It runs in real time.
func (s *simulation) checkRestores(node *client.Client) {
	var previous simSnapshot
	for _, snapshot := range s.snapshots {
		for _, at := range s.sample(snapshot, previous) {
			if err := s.restoreMoment(node, snapshot.archive, at); err != nil {
				s.t.Fatalf("restoring %s from the snapshot of %s: %v", at, snapshot.taken, err)
			}
		}
		if snapshot.intact && latestOf(snapshot.periods) < snapshot.taken-10_000 {
			if err := s.restoreEachShard(node, snapshot.archive); err != nil {
				s.t.Fatalf("restoring each shard from the snapshot of %s: %v", snapshot.taken, err)
			}
		}
		previous = snapshot
	}
	if previous.archive == nil {
		return
	}
	if _, err := (Config{}).VerifyArchive(s.t.Context(), previous.archive); (err == nil) != previous.intact {
		s.t.Errorf("verification returns %v, which contradicts the last list", err)
	}
}

// sample returns the new ends of a snapshot's periods, a random moment, and a random new one.
func (s *simulation) sample(snapshot, previous simSnapshot) (moments []Moment) {
	for _, p := range snapshot.periods {
		if !slices.ContainsFunc(previous.periods, func(old Period) bool { return old.From.Equal(p.From) }) {
			moments = append(moments, MomentOf(p.From))
		}
		if !slices.ContainsFunc(previous.periods, func(old Period) bool { return old.To.Equal(p.To) }) {
			moments = append(moments, MomentOf(p.To))
		}
	}
	for _, after := range []Moment{0, latestOf(previous.periods)} {
		later := slices.DeleteFunc(slices.Clone(snapshot.periods), func(p Period) bool { return MomentOf(p.To) <= after })
		if len(later) > 0 {
			p := simPick(s, later...)
			from := max(after, MomentOf(p.From))
			moments = append(moments, from+Moment(s.rand.Int64N(int64(MomentOf(p.To)-from+1))))
		}
	}
	return moments
}

func (s *simulation) restoreMoment(node *client.Client, a *Archive, at Moment) error {
	_, items, err := s.restore(node, a, at.Time(), RestoreOptions{})
	for i := 0; i < simShards && err == nil; i++ {
		err = s.cluster.shards[i].matches(items[i], at-tolerance, at+tolerance)
	}
	if err != nil {
		return err
	}
	// Restored users would lock the test out of its node.
	p, err := a.plan(s.t.Context(), at)
	testkit.Must(s.t, err)
	catalogue, err := a.catalogueAt(s.t.Context(), p)
	testkit.Must(s.t, err)
	got, _ := strconv.Atoi(catalogue.Users[0].Name)
	if all := s.cluster.revisions; all[got] > at+tolerance || got+1 < len(all) && all[got+1] < at-tolerance {
		return fmt.Errorf("got user %d of those added at %v", got, all)
	}
	return nil
}

func (s *simulation) restoreEachShard(node *client.Client, a *Archive) error {
	done, items, err := s.restore(node, a, time.Time{}, RestoreOptions{LatestPerShard: true})
	for i := 0; i < simShards && err == nil; i++ {
		err = s.cluster.shards[i].matches(items[i], MomentOf(done.Shards[i+1].Until), MomentOf(done.At)+tolerance)
	}
	return err
}

// simItem is a restored value, with bounds for the expiry time that the archive has for it.
type simItem struct {
	value            string
	earliest, latest Moment // both are 0 for a key that persists
}

// restore restores the bucket, and returns its content by simulated shard.
func (s *simulation) restore(
	node *client.Client, a *Archive, at time.Time, o RestoreOptions,
) (done *Restored, byShard [simShards]map[string]simItem, err error) {
	ctx, began := s.t.Context(), time.Now()
	o.Bucket, o.As = "b", fmt.Sprint("restored-", began.UnixNano())
	if done, err = (Config{}).RestoreAt(ctx, a, at, node, o); err != nil {
		return nil, byShard, err
	}
	b, err := node.Bucket(ctx, o.As)
	testkit.Must(s.t, err)
	keys := make([]string, simKeys)
	for i := range keys {
		keys[i] = fmt.Sprint("k", i)
	}
	items, err := b.Items(ctx, keys)
	testkit.Must(s.t, err)
	for i := range byShard {
		byShard[i] = make(map[string]simItem)
	}
	for i, item := range items {
		if item != nil {
			byShard[s.cluster.shardOf(keys[i])][keys[i]] = newSimItem(item, began)
		}
	}
	return done, byShard, node.DeleteBucket(ctx, o.As)
}

func newSimItem(item *kv.Item, restoreBegan time.Time) simItem {
	if item.TTL <= 0 {
		return simItem{value: string(item.Value)}
	}
	return simItem{string(item.Value), MomentOf(restoreBegan.Add(item.TTL)), MomentOf(time.Now().Add(item.TTL))}
}

// matches returns an error unless the shard had these items at some time between two moments.
func (s *simShard) matches(items map[string]simItem, from, to Moment) error {
	first := sort.Search(len(s.log), func(i int) bool { return s.log[i].at >= from })
	last := sort.Search(len(s.log), func(i int) bool { return s.log[i].at > to })
	for index := first; index <= last; index++ {
		state := s.state(index)
		if !maps.EqualFunc(items, state, func(item simItem, w simWrite) bool { return item.value == string(w.Value) }) {
			continue
		}
		for key, w := range state {
			var want Moment
			if w.Left > 0 {
				want = w.at + Moment(w.Left)
			}
			if got := items[key]; want < got.earliest-tolerance || want > got.latest+tolerance {
				return fmt.Errorf("%s expires between %s and %s, want %s", key, got.earliest, got.latest, want)
			}
		}
		return nil
	}
	values := make(map[string]string)
	for key, item := range items {
		values[key] = item.value
	}
	return fmt.Errorf("got %v, want a shard's state after %d to %d writes", values, first, last)
}
