package controller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// Each shard that has steps to take is driven by its own goroutine, so that a shard whose leader is slow or
// missing delays no other.

const (
	// firstRetry and lastRetry limit the pause before a step that had to wait is tried again. In between,
	// the pause is a tenth of the time waited, so that it prolongs a move by at most that much.
	firstRetry = 100 * time.Millisecond
	lastRetry  = 2 * time.Second
	// maxRequests limits the concurrent requests to leaders, of which an inspection makes one for each shard.
	maxRequests = 64
)

// drive takes steps until a shard neither moves nor splits, and its group matches the map.
func (p *placer) drive(ctx context.Context, s sharding.Shard) {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.driven, s)
		delete(p.led, s)
		delete(p.stalled, s)
		p.c.work.Raise()
	}()
	logged, reviewed := "", time.Now()
	for since := time.Now(); ctx.Err() == nil; {
		review := time.Since(reviewed) >= reviewEvery
		if review {
			reviewed = time.Now()
		}
		description, err := p.advance(ctx, s, review)
		switch {
		case err == nil && description == "":
			return
		case err == nil:
			p.c.logStep(description)
			p.note(p.stalled, s, false)
			since, reviewed = time.Now(), time.Now()
			continue
		case errors.Is(err, peer.ErrNotLeader) || errors.Is(err, kv.ErrConflict) || ctx.Err() != nil:
		case err.Error() != logged:
			logged = err.Error()
			p.c.cfg.Logger.Info("shard placement is waiting", "because", err)
		}
		wait.For(ctx, min(max(firstRetry, time.Since(since)/10), lastRetry))
	}
}

// advance takes a shard's next step and returns its description, or "" if there is none.
func (p *placer) advance(ctx context.Context, s sharding.Shard, review bool) (description string, err error) {
	select {
	case p.requests <- struct{}{}:
		defer func() { <-p.requests }()
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, p.c.cfg.Peers.Patience(placeTimeout))
	defer cancel()
	m, err := p.c.confirmedMap(ctx)
	if err != nil { // the meta group is changing its leader, which is not worth a log line for each shard
		return "", fmt.Errorf("%w: %w", peer.ErrNotLeader, err)
	}
	g := m.Group(s)
	if g.Moving() {
		return p.move(ctx, m, g, review)
	}
	if !p.matches(g) {
		description, err = p.reconfigure(ctx, m, g)
		if description != "" {
			return description, nil
		}
	}
	if g.Child != sharding.Meta { // even if the group waits for a replaced node
		return p.split(ctx, g)
	}
	return "", err
}

// note records a fact about a shard in one of the maps that mu guards.
func (p *placer) note(facts map[sharding.Shard]bool, s sharding.Shard, holds bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	facts[s] = holds
}

func (p *placer) matches(g *sharding.Group) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.matched[g.Shard] == g.Generation
}

// reconfigure makes a shard's leader take a step towards the map. It returns "" and no error if no steps
// are left.
func (p *placer) reconfigure(ctx context.Context, m *sharding.Map, g *sharding.Group) (description string, err error) {
	description, _, err = p.askLeader(ctx, g.Shard, peer.MethodReconfigure, peer.AppendLeaderRequest(nil, g.Shard, m.Epoch))
	if description == "" && err == nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.matched[g.Shard] = g.Generation
	}
	return description, err
}

// askLeader asks a shard's leader for the next step. It returns the step's description, or the leader's
// result if no step was left, or why the step has to wait.
func (p *placer) askLeader(ctx context.Context, s sharding.Shard, method byte, request []byte) (description, result string, err error) {
	v, err := p.c.cfg.Peers.CallLeader(ctx, s, method, request)
	p.note(p.led, s, err == nil)
	switch {
	case err != nil: // the error text differs with the nodes that were asked, and would be logged each time
		p.c.cfg.Logger.Debug("a shard's step failed", "shard", s, "error", err)
		return "", "", fmt.Errorf("shard %d: no leader answers", s)
	case v.Kind == peer.ReplyDone:
		return "", v.Text, nil
	case v.Kind == peer.ReplyStep:
		return fmt.Sprintf("shard %d: %s", s, v.Text), "", nil
	}
	return "", "", fmt.Errorf("shard %d: %s", s, v.Text)
}

// conclude ends a shard's move or split with a command for the current epoch. Other shards may have changed
// since g was read. If this one has, conclude returns kv.ErrConflict.
func (p *placer) conclude(ctx context.Context, g *sharding.Group, command func(epoch uint64) []byte) error {
	return p.changeGroup(ctx, g, func(m *sharding.Map) error {
		_, err := p.c.decide(ctx, command(m.Epoch))
		return err
	})
}

// changeGroup holds the current map and calls change with it, unless g is outdated.
func (p *placer) changeGroup(ctx context.Context, g *sharding.Group, change func(*sharding.Map) error) error {
	release, err := p.c.holdMap(ctx)
	if err != nil {
		return err
	}
	defer release()
	m := p.c.cfg.Catalogue.Map()
	if m == nil {
		return peer.ErrNotLeader
	}
	if now := m.Group(g.Shard); now == nil || now.Generation != g.Generation || now.Child != g.Child || now.Moving() != g.Moving() {
		return fmt.Errorf("%w: shard %d has changed", kv.ErrConflict, g.Shard)
	}
	defer p.c.reshaped.Raise()
	return change(m)
}
