package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// If a bucket is replaced during a backup, the first shards may have been read before the load was complete, and the
// last ones after the old contents were dropped. So a single backup reads the new contents again. It skips all other
// buckets then, because a backup that started over might never finish between two loads.
//
// The file is append-only, and older programs must restore it. So each round gives its buckets and shards numbers of
// their own, and the manifest lists a bucket under the number of its last round. Restores skip unlisted buckets.
//
// The bases of an archive need none of this, because the changes that follow have the rest of the load.

const (
	// maxRounds bounds the rounds for a bucket that is replaced faster than it can be read.
	maxRounds = 10
	// shardsPerRound separates the shard numbers of two rounds.
	shardsPerRound = 1 << 20
	// firstPageBytes is the size of the first page after a skip. Pages double from there, so
	// that a small bucket does not bring a megabyte of the next one.
	firstPageBytes = 16 << 10
)

// renamingCluster is the cluster of a single backup.
type renamingCluster interface {
	HasFirstName(ctx context.Context, name string, id uint64) (bool, error)
}

// rereadRenamed reads the buckets again that have taken their names since an earlier catalogue, and updates the manifest.
func (m *backupRun) rereadRenamed(ctx context.Context, names renamingCluster, before *client.Catalogue, manifest *Manifest) error {
	earlier, _ := fromCatalogue(before)
	known := idsByName(earlier)
	var unsure []Bucket
	whole := []Bucket{}
	for _, b := range manifest.Buckets {
		unchanged := known[b.Name] == b.ID
		if !unchanged { // a bucket that was only created promises no whole contents
			err := transfer.Retry(ctx, m.Timeout, func(ctx context.Context) (err error) {
				unchanged, err = names.HasFirstName(ctx, b.Name, b.ID)
				return err
			})
			if err != nil && !errors.Is(err, kv.ErrNoSuchStore) {
				return fmt.Errorf("bucket %q: %w", b.Name, err)
			}
		}
		if unchanged {
			whole = append(whole, b)
		} else {
			unsure = append(unsure, b)
		}
	}
	manifest.Buckets = whole
	for len(unsure) > 0 {
		if m.round == maxRounds {
			return fmt.Errorf("these buckets were replaced %d times while they were read; raise --rate, or use --follow: %s",
				maxRounds, abbreviate(namesOf(unsure)))
		}
		m.Note("reading these buckets again, because they were replaced or renamed: " + abbreviate(namesOf(unsure)))
		var err error
		if unsure, err = m.reread(ctx, unsure, manifest); err != nil {
			return err
		}
	}
	slices.SortFunc(manifest.Buckets, compareNames)
	return nil
}

// reread runs one round. It adds the buckets that have outlasted it to the manifest, and returns the successors of the others.
func (m *backupRun) reread(ctx context.Context, buckets []Bucket, manifest *Manifest) (successors []Bucket, _ error) {
	m.round++
	m.selected = sortedIDs(buckets)
	m.queue = newScanQueue(m.of.Groups)
	m.shards.Store(0)
	shards, err := m.writeShards(ctx, m.of.Groups)
	if err != nil {
		return nil, err
	}
	manifest.Shards = append(manifest.Shards, shards...)
	catalogue, err := catalogueOf(ctx, m.from, m.of.Cluster)
	if err != nil {
		return nil, err
	}
	current, _ := fromCatalogue(catalogue)
	ids := sortedIDs(current)
	for _, b := range buckets {
		if _, exists := slices.BinarySearch(ids, b.ID); exists {
			b.ID = bucketid.Handle(b.ID, m.round)
			manifest.Buckets = append(manifest.Buckets, b)
		} else if i, replaced := slices.BinarySearchFunc(current, b, compareNames); replaced {
			successors = append(successors, current[i])
		}
	}
	return successors, nil
}

func compareNames(a, b Bucket) int { return strings.Compare(a.Name, b.Name) }

func idsByName(buckets []Bucket) map[string]uint64 {
	ids := make(map[string]uint64, len(buckets))
	for _, b := range buckets {
		ids[b.Name] = b.ID
	}
	return ids
}

func sortedIDs(buckets []Bucket) []uint64 { return slices.Sorted(maps.Values(idsByName(buckets))) }

// shardInFile returns the number that a shard's blocks have in the current round.
func (m *backupRun) shardInFile(shard sharding.Shard) sharding.Shard {
	return shard + sharding.Shard(m.round)*shardsPerRound
}

// selectiveScan is a scan of some buckets, whose pairs it returns under the numbers of a round.
type selectiveScan struct {
	scan
	ids      []uint64 // sorted
	round    uint8
	last     uint64 // the bucket of the last pair that was read
	maxBytes int    // the limit for the next page
}

func (s *selectiveScan) Next(ctx context.Context, bytes int) ([]client.ScannedPair, error) {
	for {
		s.skipOthers()
		page, err := s.scan.Next(ctx, min(bytes, s.maxBytes))
		if err != nil || len(page) == 0 {
			return nil, err
		}
		s.last = page[len(page)-1].Bucket
		s.maxBytes = min(2*s.maxBytes, pageBytes)
		selected := page[:0]
		for _, p := range page {
			if _, wanted := slices.BinarySearch(s.ids, p.Bucket); wanted {
				p.Bucket = bucketid.Handle(p.Bucket, s.round)
				selected = append(selected, p)
			}
		}
		if len(selected) > 0 {
			return selected, nil
		}
	}
}

// skipOthers moves to the next selected bucket, unless the scan is in one. After the last
// one, the scan must still run to its end, where it continues in shards that were split off.
func (s *selectiveScan) skipOthers() {
	next := uint64(math.MaxUint64)
	if i, _ := slices.BinarySearch(s.ids, s.last); i < len(s.ids) {
		next = s.ids[i]
	}
	if native, ok := s.scan.(*client.Scan); ok && native.SkipTo(next) {
		s.maxBytes = firstPageBytes
	}
}
