package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// fake is a cluster of two shards. The first fails scans after one page, as often as fails says.
type fake struct {
	fails int
	why   error
	scans int
}

func (f *fake) Nodes(context.Context) (*sharding.Map, error) {
	return &sharding.Map{Cluster: 1, Groups: []sharding.Group{{Shard: 1}, {Shard: 2}}}, nil
}

func (f *fake) Catalogue(context.Context) (*client.Catalogue, error) {
	return &client.Catalogue{Buckets: []coordinator.StoredBucket{{Name: "a", ID: 1}, {Name: "empty", ID: 9}}}, nil
}

func (f *fake) scan(_ context.Context, _ *sharding.Map, shard sharding.Shard) (scan, error) {
	if shard == 2 {
		return &fakeScan{shard: shard}, nil
	}
	f.scans++
	s := &fakeScan{shard: shard, value: f.scans}
	if f.scans <= f.fails {
		s.fails = f.why
	}
	return s, nil
}

type fakeScan struct {
	shard sharding.Shard
	value int
	pages int
	fails error
}

func (s *fakeScan) Index() uint64         { return 5 }
func (s *fakeScan) Node() sharding.NodeID { return "" }
func (s *fakeScan) Close()                {}

func (s *fakeScan) Next(context.Context, int) ([]client.ScannedPair, error) {
	s.pages++
	switch {
	case s.pages == 2 && s.fails != nil:
		return nil, s.fails
	case s.pages == 3:
		return nil, nil
	}
	page := make([]client.ScannedPair, 0, 4)
	for bucket := range uint64(2) { // the second was deleted before the catalogue was read
		for i := range 2 {
			page = append(page, client.ScannedPair{Bucket: bucket + 1, Key: fmt.Appendf(nil, "%d-%d-%d", s.shard, s.pages, i), Value: fmt.Append(nil, s.value)})
		}
	}
	return page, nil
}

// TestAShardBeginsAnew: the node from which a shard is read becomes unavailable, and only the data
// from the next one is valid.
func TestAShardBeginsAnew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b bytes.Buffer
		from := &fake{fails: 2, why: fmt.Errorf("node n1: %w", client.ErrScanGone)}
		var notes []string
		m, err := Config{Note: func(text string) { notes = append(notes, text) }}.withDefaults().make(t.Context(), from, &b, nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(notes) != 2 || !strings.Contains(notes[0], "reading shard 1 from the beginning again: node n1") {
			t.Errorf("got notes %q", notes)
		}
		if pairs, _ := m.Pairs(); pairs != 8 || len(m.Buckets) != 2 || m.Buckets[1].Pairs != 0 {
			t.Errorf("got %d pairs in %+v, want 8 in the first of two buckets", pairs, m.Buckets)
		}
		r, err := open(t, b.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		if err := (Config{}).Verify(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		check := r.expected()
		for block, err := range r.Blocks(t.Context()) {
			if err != nil {
				t.Fatal(err)
			}
			counts, err := check.counts(block)
			if err != nil {
				t.Fatal(err)
			}
			pairs, err := r.Pairs(block)
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range pairs {
				if counts && block.Shard == 1 && string(p.Value) != "3" {
					t.Errorf("key %s has the value of scan %s, want that of the third", p.Key, p.Value)
				}
			}
		}
	})
}

func TestWhatEndsABackup(t *testing.T) {
	for name, c := range map[string]struct {
		fails int
		why   error
		want  int // scans of the first shard
	}{
		"access denied": {1, kv.ErrAccessDenied, 1},
		"always gone":   {attempts, client.ErrScanGone, attempts},
		"client closed": {1, fmt.Errorf("%w: %w", kv.ErrUnavailable, client.ErrClosed), 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			from := &fake{fails: c.fails, why: c.why}
			_, err := Config{}.withDefaults().make(t.Context(), from, &bytes.Buffer{}, nil)
			if !errors.Is(err, c.why) || from.scans != c.want {
				t.Errorf("%s: got %v after %d scans, want %v after %d", name, err, from.scans, c.why, c.want)
			}
		})
	}
}

// full is a disk with the given number of free bytes.
type full int

func (f *full) Write(p []byte) (int, error) {
	if len(p) > int(*f) {
		return int(*f), syscall.ENOSPC
	}
	*f -= full(len(p))
	return len(p), nil
}

func TestAFullDiskEndsABackup(t *testing.T) {
	disk := full(100)
	from := &fake{}
	_, err := Config{}.withDefaults().make(t.Context(), from, &disk, nil)
	if !errors.Is(err, syscall.ENOSPC) || from.scans > 1 {
		t.Errorf("got %v after %d scans, want ENOSPC at once", err, from.scans)
	}
}

func TestTheRateIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		if _, err := (Config{Rate: 10}).withDefaults().make(t.Context(), &fake{}, &bytes.Buffer{}, nil); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > time.Second { // less than the burst
			t.Errorf("got %v for a few bytes, want no wait", took)
		}
		m := &backupRun{pace: Config{Rate: 1 << 20}.limiter(48)}
		for range 4 {
			if err := m.wait(t.Context(), 3<<20); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began).Round(time.Second); took != 11*time.Second {
			t.Errorf("got %v for 12 MiB at 1 MiB/s after a burst of one, want 11 s", took)
		}
	})
}

// TestMaxSize has nodes with 10 GB each.
func TestMaxSize(t *testing.T) {
	node := client.Status{Status: &coordinator.NodeStatus{StoreBytes: 10e9}}
	dead := client.Status{Err: errors.New("dead")}
	for name, c := range map[string]struct {
		replicas int
		nodes    []client.Status
		want     int64
	}{
		"one node":                {3, []client.Status{node}, 20e9},
		"each node has all":       {3, []client.Status{node, node, node}, 20e9},
		"each third node has all": {3, []client.Status{node, node, node, node, node, node, node, node, node}, 60e9},
		"copies are being added":  {1, []client.Status{node, node, node}, 60e9},
		"a node is dead":          {3, []client.Status{node, dead, node}, 20e9},
		"no node answers":         {3, []client.Status{dead}, unknownSize},
	} {
		m := &sharding.Map{Replicas: 3, Groups: []sharding.Group{{Replicas: make([]sharding.NodeID, c.replicas)}}}
		if got := maxSize(m, c.nodes); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
