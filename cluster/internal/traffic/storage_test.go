package traffic

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

func numberedBucket(id uint64) string { return fmt.Sprint("b", id) }

func TestStorageIsSummedForTheBucketsThatAUserMayRead(t *testing.T) {
	reports := make([]Report, 3) // the last is from an older node
	for i, node := range []string{"n1", "n2"} {
		s := NewStorage()
		s.AddReads(2*time.Second, map[uint64]Counts{1: {Reads: 100}, 2: {Reads: 10, Misses: 4}, 3: {Reads: 50, Misses: 50}}, numberedBucket)
		s.SetHeldBack([]kv.HeldBack{
			{Bucket: "b1", Nodes: []string{node}, Bytes: 5, Waiting: 0.5 / float64(i+1)}, {Bucket: "b3", Waiting: 1}, {Waiting: 1},
		})
		sent, err := json.Marshal(Report{Cache: s.RecentReads(), HeldBack: s.HeldBack()})
		testkit.Must(t, err)
		testkit.Must(t, json.Unmarshal(sent, &reports[i]))
	}
	top := Merge(reports).Top(10, func(bucket string) bool { return bucket != "b3" })
	if want := []kv.CacheReads{{Bucket: "b2", Hits: 6, Misses: 4}, {Bucket: "b1", Hits: 100}}; !slices.Equal(top.Cache, want) {
		t.Errorf("got the reads %+v, want %+v", top.Cache, want)
	}
	if want := []kv.HeldBack{{Bucket: "b1", Nodes: []string{"n1", "n2"}, Bytes: 10, Waiting: 0.5}}; !reflect.DeepEqual(top.HeldBack, want) {
		t.Errorf("got %+v held back, want %+v", top.HeldBack, want)
	}
}

func TestStorageIsBoundedAndForgets(t *testing.T) {
	s := NewStorage()
	reads := make(map[uint64]Counts)
	for id := range uint64(1000) {
		reads[id] = Counts{Reads: 3, Misses: 1}
	}
	s.AddReads(time.Second, reads, numberedBucket)
	if got := len(s.RecentReads()); got != maxStorageBuckets {
		t.Errorf("got %d rows, want %d", got, maxStorageBuckets)
	}
	for range windowSlices {
		s.AddReads(time.Second, nil, numberedBucket)
	}
	if got := len(s.RecentReads()); got != 0 {
		t.Errorf("got %d rows after the reads have ended", got)
	}
	if totals := s.TotalReads(); len(totals) != MaxSeries+1 || totals[Other].Misses != 1000-MaxSeries {
		t.Errorf("got %d series, and %+v for the other buckets", len(totals), totals[Other])
	}
}

func TestStorageCountsEachReadOnce(t *testing.T) {
	s := NewStorage()
	for _, totals := range []map[uint64]Counts{
		{1: {Reads: 10, Misses: 5}},
		{}, // other buckets are busier
		{1: {Reads: 30, Misses: 6}},
		{1: {Reads: 4, Misses: 1}}, // the store has restarted its counts
	} {
		s.AddReads(time.Second, totals, numberedBucket)
	}
	if got, want := s.TotalReads()["b1"], (Counts{Reads: 34, Misses: 7}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
