package backup

import (
	"context"
	"fmt"

	"github.com/manykv/manykv/cmd/internal/transfer"
	"github.com/manykv/manykv/kv"
)

// This file checks that a cluster can store a backup, before a restore changes anything.

// needs is what the files of a restore require of a cluster.
type needs struct {
	hashes     bool             // whether a chosen bucket has hashes
	longestKey int              // the size of the longest key of any bucket; 0 from older programs
	pairs      map[uint64]int64 // the pairs of each bucket in the bases of an archive
}

// needsOf returns what some buckets of a plan require.
func needsOf(ctx context.Context, a *Archive, p *plan, chosen []Bucket) (needs, error) {
	wanted := make(map[uint64]bool)
	for _, b := range chosen {
		wanted[b.ID] = true
	}
	n := needs{longestKey: p.last.Chain.LongestKey, pairs: make(map[uint64]int64)}
	for _, base := range p.bases {
		r, err := a.openBase(ctx, base, p.last.Cluster)
		if err != nil {
			return n, err
		}
		r.Close()
		n.longestKey = max(n.longestKey, r.Manifest.LongestKey)
		for _, b := range r.Manifest.Buckets {
			n.hashes = n.hashes || wanted[b.ID] && b.Hashes > 0
			n.pairs[b.ID] += b.Pairs
		}
	}
	return n, nil
}

// check returns an error if the cluster would refuse some of the pairs. If its limits leave doubt,
// check calls write for a dry run, because the oversized pairs may not be among those to restore.
func (s *restoreRun) check(ctx context.Context, n needs, chosen []Bucket, write func(*restoreRun) error) error {
	if n.hashes {
		if err := s.checkHashes(ctx); err != nil {
			return err
		}
	}
	longestKey := max(n.longestKey, kv.Limits{}.WithDefaults().KeyBytes)
	if transfer.CheckSizes(s.Limits, longestKey, kv.MaxValueBytes) == nil {
		return nil
	}
	s.Note("reading the backup once without writing, to check it against the cluster's limits")
	dry := &restoreRun{Config: s.Config, buckets: make(map[uint64]*destination)}
	dry.Note = func(string) {}
	for _, b := range chosen {
		dry.buckets[b.ID] = &destination{name: b.Name}
	}
	if err := write(dry); err != nil {
		return fmt.Errorf("nothing was restored: %w", err)
	}
	return nil
}

// checkHashes returns an error if a node keeps the cluster from storing hashes. If that node does not answer,
// the write of the first hash fails instead.
func (s *restoreRun) checkHashes(ctx context.Context) error {
	nodes, err := s.to.Status(ctx)
	for _, n := range nodes {
		if is := n.Status; is != nil && max(is.ClusterVersion, is.AllowedVersion) < kv.HashesVersion {
			return fmt.Errorf("%w: nothing was restored: the backup has hashes, which need format version %d, and node %s keeps the cluster below that: update it, or remove its setting cluster_version",
				kv.ErrInvalid, kv.HashesVersion, n.Node)
		}
	}
	return err
}
