package fsm

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/kv"
)

// eventsAfter returns the events of a bucket after an index.
func eventsAfter(t tb, d *Data, w Watch) []Event {
	t.Helper()
	w.MaxBytes = math.MaxInt
	events, _, err := eventsNow(d, &w)
	if err != nil && !errors.Is(err, kv.ErrNoSuchStore) {
		t.Fatalf("events of bucket %d after %d: %v", w.Bucket, w.After, err)
	}
	return events
}

// checkEvents compares the events of the model's newest entry with the pairs that the entry left. A watcher must
// receive each of these values once, and no other value, which would have the same version.
func (e *expected) checkEvents(t tb, d *Data) {
	t.Helper()
	index := e.position.Index
	for _, bucket := range modelBuckets {
		if d.state.Exists(bucket) != nil {
			continue
		}
		var got, want []string
		for _, event := range eventsAfter(t, d, Watch{Bucket: bucket, After: index - 1}) {
			if event.Index == index && event.Found() {
				got = append(got, fmt.Sprintf("%s=%s@%d", event.Key, event.Value, event.Version))
			}
		}
		for name, p := range e.pairs {
			if key, ok := strings.CutPrefix(name, pairName(bucket, "")); ok && p.version == index {
				want = append(want, fmt.Sprintf("%s=%s@%d", key, p.value, p.version))
			}
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("shard %d, bucket %d: entry %d has the events %q, want %q", d.shard, bucket, index, got, want)
		}
	}
}

// An entry that writes a key several times has one version for it, so watchers receive only its last value.
// Watchers of keys only receive no versions, and are notified of every write.
func TestOverwrittenValuesAreNotReported(t *testing.T) {
	none := codec.Origin{}
	sets := func(keysAndValues ...string) []byte { return set(0, 1, keysAndValues...).Command }
	deletes := func(keys ...string) []byte { return del(0, 1, keys...).Command }
	bundle := func(commands ...[]byte) []byte { return codec.AppendBundle(nil, commands) }
	for _, c := range []struct {
		name     string
		commands [][]byte
		want     string // key=value@version, or -key for a deletion
		writes   int
	}{
		{"a batch", [][]byte{sets("a", "1", "b", "2", "a", "3", "a", "4")}, "b=2@2 a=4@2", 4},
		{"a bundle", [][]byte{bundle(sets("a", "1", "b", "2"), sets("a", "3"))}, "b=2@2 a=3@2", 3},
		{"a TTL", [][]byte{bundle(codec.AppendSetFor(nil, none, 1, time.Hour, []kv.Pair{{Key: "a", Value: []byte("1")}}), sets("a", "2"))}, "a=2@2", 2},
		{"an increment", [][]byte{bundle(sets("n", "1"), add(none, 1))}, "n=2@2", 2},
		{"deleted", [][]byte{bundle(sets("a", "1"), deletes("a"))}, "-a", 2},
		{"created again", [][]byte{bundle(sets("a", "1"), deletes("a"), sets("a", "2"))}, "-a a=2@2", 3},
		{"a change", [][]byte{codec.AppendChange(nil, none, 1, []kv.Change{
			{Key: "a", Do: kv.ChangeSet, Value: []byte("1")}, {Key: "a", Do: kv.ChangeSet, Value: []byte("2")}, {Key: "a", Do: kv.ChangeTTL, TTL: time.Hour},
		})}, "a=2@2", 3},
		{"a refused write", [][]byte{bundle(sets("n", "x"), add(none, 1))}, "n=x@2", 1},
		{"another bucket", [][]byte{bundle(sets("a", "1"), set(0, 2, "a", "2").Command)}, "a=1@2", 1},
		{"several entries", [][]byte{sets("a", "1", "a", "2"), sets("a", "3", "b", "4"), sets("a", "5")}, "a=2@2 a=3@3 b=4@3 a=5@4", 5},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := leading(t, openMem(t), 1)
			waiting := watch(t, d, "")
			var entries []Entry
			for i, command := range c.commands {
				entries = append(entries, Entry{Index: uint64(2 + i), Term: 1, Command: command})
			}
			mustApply(t, d, entries...)
			awaited, _, err := waiting.End()
			if err != nil {
				t.Fatal(err)
			}
			for who, events := range map[string][]Event{"waiting": awaited, "later": eventsAfter(t, d, Watch{Bucket: 1, After: 1})} {
				if got := describeEvents(events); got != c.want {
					t.Errorf("a %s watcher got %q, want %q", who, got, c.want)
				}
			}
			if got := eventsAfter(t, d, Watch{Bucket: 1, After: 1, KeysOnly: true}); len(got) != c.writes {
				t.Errorf("a watcher of keys got %q, want %d events", describeEvents(got), c.writes)
			}
		})
	}
}

func describeEvents(events []Event) string {
	all := make([]string, len(events))
	for i, e := range events {
		all[i] = fmt.Sprintf("-%s", e.Key)
		if e.Found() {
			all[i] = fmt.Sprintf("%s=%s@%d", e.Key, e.Value, e.Version)
		}
	}
	return strings.Join(all, " ")
}
