package coordinator

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// filteredCall is call for a list with a filter.
func (f *fakeCluster) filteredCall(ctx context.Context, node sharding.NodeID, request []byte) ([]byte, error) {
	r, err := wire.DecodeFilteredRequest(request)
	if err != nil || r.Method != wire.MethodParts {
		return nil, f.problem(fmt.Errorf("a filter of method %d: %w", r.Method, err))
	}
	answer, err := f.call(ctx, node, wire.MethodParts, r.Inner)
	if err != nil {
		return nil, err
	}
	a, err := wire.DecodeAnswer(answer)
	if err != nil || a.Map != nil || len(a.Parts) != 1 || a.Parts[0].Status != wire.StatusServed {
		return wire.AppendAge(0, answer), nil
	}
	page, err := wire.ReadPage(&a.Parts[0], wire.Filter{})
	if err != nil {
		return nil, err
	}
	page.Keys = slices.DeleteFunc(page.Keys, func(key string) bool { return !strings.HasPrefix(key, r.Filter.Prefix) })
	if r.Filter.Count {
		page.Keys, page.Count = nil, len(page.Keys)
	}
	w := wire.NewAnswer(nil, nil, 1)
	w.OpenPart(&a.Parts[0])
	w.Page(&page, r.Filter)
	w.ClosePart()
	return wire.AppendAge(0, w.Bytes()), nil
}

// filteredBatch is the same for a coordinating node.
func (f *fakeCluster) filteredBatch(ctx context.Context, node *Coordinator, request []byte) ([]byte, error) {
	r, err := wire.DecodeFilteredRequest(request)
	if err != nil {
		return nil, err
	}
	answer, err := node.ServeFiltered(ctx, node.Reading(r.Level, nil), r)
	return wire.AppendAge(0, answer), err
}

// Lists with a prefix return, or count, exactly the matching keys, despite temporary faults.
func TestFilteredListsAreWhole(t *testing.T) {
	inFakeTime(t, func(t *rapid.T) {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
		defer cancel()
		f, c := drawCluster(t, harmlessToReads, []fate{served}, 6)
		for _, key := range drawKeys(t) {
			f.data[key] = "value"
		}
		prefix := rapid.SampledFrom([]string{"", "k", "x", "key-1", "none"}).Draw(t, "prefix")
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(f.data)), func(key string) bool { return !strings.HasPrefix(key, prefix) })
		for _, count := range []bool{false, true} {
			var got []string
			counted := 0
			for cursor, more := uint64(0), true; more; more = cursor != 0 {
				p, err := c.ListFiltered(ctx, testBucket, cursor, wire.Filter{Prefix: prefix, Count: count})
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, p.Keys...)
				counted = counted + p.Count
				cursor = p.Next
			}
			slices.Sort(got)
			if !count && !slices.Equal(got, want) || count && (counted != len(want) || len(got) > 0) {
				t.Fatalf("prefix %q: listed %q, counted %d, want %q", prefix, got, counted, want)
			}
		}
		f.noProblems(t)
	})
}

func TestPrefixesAreChecked(t *testing.T) {
	f := newFake(clusterSize{nodes: 3, shards: 2, replicas: 3})
	for _, c := range []user{f.client(kv.Limits{}), f.through(kv.Limits{}, nil, f.node("n1", kv.Limits{}))} {
		for prefix, want := range map[string]error{"\xff": kv.ErrInvalid, strings.Repeat("x", 5000): kv.ErrTooLarge} {
			if _, err := c.ListFiltered(t.Context(), testBucket, 0, wire.Filter{Prefix: prefix}); !errors.Is(err, want) {
				t.Errorf("prefix %.9q: %v, want %v", prefix, err, want)
			}
		}
	}
	if len(f.seenBy("")) > 0 {
		t.Error("nodes were asked")
	}
}
