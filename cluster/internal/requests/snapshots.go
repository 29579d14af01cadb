package requests

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/fsm"
	"github.com/manykv/manykv/internal/bucketid"
	"github.com/manykv/manykv/internal/memory"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// A bucket with one slot lies in one shard, so a scan like that of a backup reads it as a snapshot. The same limits on
// its time and disk space apply (scans.go). Unlike a backup, it is not background work: a client waits for it.

// examinedOverhead is what a pair counts towards the rate of a scan, besides its size. Small pairs take longer for their size.
const examinedOverhead = 100

// serveSnapshot serves a request for the snapshot of a bucket.
func (s *Server) serveSnapshot(ctx context.Context, q *wire.BackupRequest) (*wire.BackupAnswer, error) {
	if q.Op == wire.SnapshotBegin {
		return s.beginSnapshot(ctx, q)
	}

	c, err := s.scans.get(q.Scan)
	switch {
	case err != nil:
		return nil, err
	case c.bucket != q.Bucket: // the caller's rights were checked for q.Bucket
		return nil, errNoScan
	case q.Op == wire.SnapshotEnd:
		return &wire.BackupAnswer{}, s.scans.end(q.Scan)
	}

	a, examined, err := s.readSnapshot(c, q)
	if err == nil {
		c.extend(examined)
	}
	return a, err
}

// beginSnapshot opens a scan that includes everything acknowledged before the call, and returns its first page. It keeps
// the scan only if more pages follow.
func (s *Server) beginSnapshot(ctx context.Context, q *wire.BackupRequest) (*wire.BackupAnswer, error) {
	c, err := s.openSnapshot(ctx, q)
	if err != nil {
		return nil, err
	}
	if !c.Slots().Contains(sharding.SlotOf(sharding.HashString(q.Bucket, ""))) { // the caller's map lacks a split
		return &wire.BackupAnswer{Gone: true}, c.Close()
	}

	a, _, err := s.readSnapshot(c, q)
	if err == nil && a.Next != "" {
		a.Scan, err = s.scans.add(ctx, c, func() {
			s.cfg.Logger.Warn("snapshot of a bucket dropped: its reader is too slow, or gone", "shard", q.Shard)
		})
	}
	if err != nil || a.Next == "" {
		err = errors.Join(err, c.Close())
	}
	return a, err
}

func (s *Server) openSnapshot(ctx context.Context, q *wire.BackupRequest) (*scan, error) {
	if q.Bucket&sharding.OneSlot == 0 {
		return nil, fmt.Errorf("%w: only a bucket with one slot has a snapshot", kv.ErrInvalid)
	}

	c, err := s.openScan(ctx, q.Shard, func(r Replica, d *fsm.Data) (*fsm.Scan, error) {
		if now := r.Now(); d.Due() <= now && !s.awaitTime(ctx, r, now) {
			return nil, fmt.Errorf("%w: %w", kv.ErrUnavailable, fsm.ErrOverdue)
		}
		return d.ScanBucket(q.Bucket)
	})
	if err != nil {
		return nil, err
	}
	c.bucket = q.Bucket
	return c, nil
}

// readSnapshot returns a page of the selected pairs, and how much it has examined. The same page can be requested again.
func (s *Server) readSnapshot(c *scan, q *wire.BackupRequest) (a *wire.BackupAnswer, examined int, err error) {
	id, from := bucketid.Of(q.Bucket), q.From
	if from == "" {
		from = string(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, id), q.Selection.Hash))
	}
	a = &wire.BackupAnswer{Pairs: takeScanBuffer()}
	reserved := memory.Reservation{Budget: s.cfg.Answers}
	defer reserved.Close()

	var ended, full bool
	a.Next, err = c.From(from, func(bucket uint64, key []byte, p fsm.Pair) bool {
		ended = bucket != id
		if ended || examined >= listRead {
			return false
		}
		if q.Selection.Has(key) {
			selected := wire.ScannedPair{Key: key}
			if q.Selection.Detail == wire.WholePairs {
				selected = wire.ScannedPair{Left: fsm.TimeLeft(c.base, p.End), Key: key, Value: p.Value, Type: p.Type}
			}
			if q.Selection.Detail != wire.OnlyCount {
				need := len(a.Pairs) + len(key) + len(selected.Value) + scannedOverhead
				full = a.Index > 0 && need > min(q.Most, pageBytes) || !growTo(&reserved, need)
				if full {
					return false
				}
				a.Pairs = selected.Append(a.Pairs)
			}
			a.Index++
		}
		examined += len(key) + len(p.Value) + examinedOverhead
		return true
	})

	switch {
	case err != nil:
		return nil, 0, fmt.Errorf("%w: %w", errNoScan, err)
	case full && a.Index == 0:
		return nil, 0, errAnswers
	case ended:
		a.Next = ""
	}
	return a, examined, nil
}
