package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Splitting shards without a command: sharding.Map.DueSplits says which. They are only reserved here; the
// placer takes the other steps, as for an operator's split.

const (
	// surveyEvery is how often the nodes are asked for the sizes of their replicas. At the speed of a
	// disk, a shard grows by a fraction of sharding.SplitBytes meanwhile.
	surveyEvery = 30 * time.Second
	// freshSurvey is the age up to which a survey may lead to a split, which cannot be undone: an operator
	// may just have turned auto_split off.
	freshSurvey = 5 * time.Second
)

// splitter decides which shard splits next. Its fields only save work.
type splitter struct {
	c        *Controller
	nodes    []*coordinator.NodeStatus // the answers to the last survey
	surveyed time.Time
	complete bool   // all nodes that were alive have answered
	logged   string // why the last split had to wait
}

// splitShards begins the splits that are due, one at a time, while this node leads the meta group.
func (c *Controller) splitShards(ctx context.Context) {
	s := &splitter{c: c}
	for {
		select {
		case <-time.After(placeTick):
		case <-c.reshaped:
		case <-ctx.Done():
			return
		}
		if !c.places() {
			*s = splitter{c: c}
			continue
		}
		switch err := s.step(ctx); {
		case err == nil:
			s.logged = ""
		case err.Error() != s.logged && ctx.Err() == nil:
			s.logged = err.Error()
			c.cfg.Logger.Info("an automatic split is waiting", "because", err)
		}
	}
}

// step begins a split if one is due. The error says why it has to wait.
func (s *splitter) step(ctx context.Context) (waits error) {
	ctx, done := context.WithTimeout(ctx, placeTimeout)
	defer done()
	m := s.c.cfg.Catalogue.Map()
	if m == nil || m.Splitting() != nil || s.c.cfg.Catalogue.Version() < kv.GrowthVersion {
		return nil
	}
	if time.Since(s.surveyed) > surveyEvery {
		s.survey(ctx, m)
	}
	if len(s.due(m)) == 0 {
		return nil
	}
	if time.Since(s.surveyed) > freshSurvey && s.turnedOff() == nil {
		s.survey(ctx, m)
	}
	if err := s.turnedOff(); err != nil {
		return err
	}
	if !s.complete {
		return errors.New("a node has not said whether it allows automatic splits")
	}
	return s.reserve(ctx)
}

func (s *splitter) due(m *sharding.Map) []sharding.Split {
	return m.DueSplits(coordinator.ShardSizes(m, s.nodes))
}

// reserve begins the first split that is due and possible.
func (s *splitter) reserve(ctx context.Context) (waits error) {
	release, err := s.c.holdMap(ctx)
	if err != nil {
		return err
	}
	defer release()
	m, err := s.c.confirmedMap(ctx)
	if err != nil {
		return err
	}
	for _, due := range s.due(m) {
		g := m.Group(due.Shard)
		if g.Moving() {
			continue
		}
		if waits = s.c.maySplit(ctx, m, g); waits != nil {
			continue
		}
		if err := s.c.reserve(ctx, m, g); err != nil {
			return err
		}
		why := fmt.Sprintf("there are %d shards for %d nodes", len(m.Groups), len(m.Active()))
		if due.Oversized {
			why = fmt.Sprintf("it has more than %d GiB", sharding.SplitBytes>>30)
		}
		s.c.logStep(fmt.Sprintf("splitting shard %d: %s", g.Shard, why))
		return nil
	}
	return waits
}

// survey asks the nodes that are alive for their status.
func (s *splitter) survey(ctx context.Context, m *sharding.Map) {
	ctx, done := context.WithTimeout(ctx, versionTimeout)
	defer done()
	var mu sync.Mutex
	s.nodes, s.surveyed = nil, time.Now()
	err := eachNode(m, func(node *sharding.Node) error {
		if !s.c.alive(node.ID) {
			return nil
		}
		status, err := s.c.status(ctx, node.ID)
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			s.nodes = append(s.nodes, &status)
		}
		return err
	})
	s.complete = err == nil
}

// turnedOff returns an error that names a node whose setting prevents automatic splits, if there is one.
func (s *splitter) turnedOff() error {
	var off []sharding.NodeID
	for _, n := range s.nodes {
		if n.AutoSplit == coordinator.AutoSplitOff {
			off = append(off, n.Node)
		}
	}
	if len(off) == 0 {
		return nil
	}
	return fmt.Errorf("auto_split is off on node %s", slices.Min(off))
}
