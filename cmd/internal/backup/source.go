package backup

import (
	"context"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/sharding"
)

// source is the cluster that a backup process reads: a client.Client or, in tests, a simulation.
type source interface {
	cluster
	Status(ctx context.Context) ([]client.Status, error)
	ReadChanges(ctx context.Context, q wire.ChangeRequest) (*wire.ChangePage, error)
	KeepChanges(ctx context.Context, q wire.KeepRequest, visit func(*wire.TermClocks))
	PollCatalogue(ctx context.Context, known *client.Catalogue, restorable time.Time) (*client.Catalogue, time.Time, error)
}

// clockedCluster is a cluster whose scans return expiry times by a clock, instead of by this
// machine's wall clock.
type clockedCluster struct {
	cluster
	clock *clock
}

func (c clockedCluster) scan(ctx context.Context, of *sharding.Map, shard sharding.Shard) (scan, error) {
	s, err := c.cluster.scan(ctx, of, shard)
	if err != nil {
		return nil, err
	}
	return clockedScan{s, c.clock.readWall().ahead}, nil
}

type clockedScan struct {
	scan
	wallAhead time.Duration // the error of the wall clock when the scan began
}

func (s clockedScan) Next(ctx context.Context, bytes int) ([]client.ScannedPair, error) {
	pairs, err := s.scan.Next(ctx, bytes)
	for i := range pairs {
		if p := &pairs[i]; !p.Expires.IsZero() {
			p.Expires = p.Expires.Add(-s.wallAhead)
		}
	}
	return pairs, err
}
