package readindex

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/internal/wait"
)

// peerQueue holds what one peer's goroutine has to send.
type peerQueue struct {
	id       raft.ServerID
	signal   wait.Flag // something is waiting
	changed  wait.Flag // the next message may be due earlier
	distance distanceEstimate
	stop     context.CancelFunc // ends the goroutine

	// Confirmer.mu guards the fields below.
	waiting   []*Confirmation
	following []*Confirmation // requests for the peer's read indexes
	standby   bool            // its last answer was not needed
	slow      bool            // whether the peer was slow at its last answer
	inFlight  int             // unanswered messages

	// Only its goroutine uses the fields below.
	hurried time.Time // when it was last asked without a delay
	sent    time.Time // when it was last asked
	timer   *time.Timer
	limit   context.Context // see timeLimit
	renewed time.Time       // when limit was made
}

// limitReuse is how long messages share a context. It shortens their time by as much.
const limitReuse = peer.ConfirmTimeout / 32

// timeLimit returns the context of a message that is sent now. Messages in quick succession share one, because its timer
// would be a large part of their cost.
func (p *peerQueue) timeLimit(parent context.Context) context.Context {
	if p.limit == nil || p.sent.Sub(p.renewed) > limitReuse {
		limit, cancel := context.WithTimeout(parent, peer.ConfirmTimeout)
		_ = cancel // messages may use the context until it expires, which frees it
		p.limit, p.renewed = limit, p.sent
	}
	return p.limit
}

// queue returns a peer's queue. The first call starts its goroutine.
func (c *Confirmer) queue(id raft.ServerID) *peerQueue {
	p := c.peers[id]
	if p == nil {
		ctx, stop := context.WithCancel(c.ctx)
		p = &peerQueue{id: id, stop: stop, signal: wait.NewFlag(), changed: wait.NewFlag(), timer: time.NewTimer(0)}
		c.peers[id] = p
		c.all.Go(func() { c.serve(ctx, p) })
	}
	return p
}

// Forget ends the goroutines of removed peers, unless a read waits for them. A later read starts them again.
// removed must not block.
func (c *Confirmer) Forget(removed func(raft.ServerID) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, p := range c.peers {
		if removed(id) && len(p.waiting)+len(p.following)+p.inFlight == 0 {
			delete(c.peers, id)
			p.stop()
		}
	}
}

// serve sends a peer its messages. Confirmations that arrive before the next one is due share it.
func (c *Confirmer) serve(ctx context.Context, p *peerQueue) {
	defer p.timer.Stop()
	m := new(inquiry)
	for {
		select {
		case <-p.signal:
		case <-ctx.Done():
			return
		}
		p.standBy(c.waitToSend(p))
		if !c.take(p, m) {
			continue
		}
		p.sent = time.Now()
		m.sent = p.sent
		limit := p.timeLimit(c.ctx)
		if p.distance.get() == 0 {
			c.ask(limit, p, m)
			continue
		}
		overlapping := m
		m = new(inquiry)
		c.all.Go(func() {
			c.ask(limit, p, overlapping)
			p.changed.Raise()
		})
	}
}

// waitToSend waits until a peer may get another message, and reports whether the peer is a standby. Messages to a standby
// do not overlap, since nobody waits for them. Close ends the messages in flight, and with them the wait.
func (c *Confirmer) waitToSend(p *peerQueue) (standby bool) {
	for {
		select {
		case <-p.changed: // left from an earlier wait
		default:
		}
		c.mu.Lock()
		standby = p.standby && len(p.following) == 0
		inFlight := p.inFlight
		c.mu.Unlock()
		if inFlight == 0 {
			return standby
		}
		roundTrip := p.distance.get()
		if standby || roundTrip == 0 || inFlight >= maxInFlight {
			<-p.changed
			continue
		}
		left := sendInterval(roundTrip) - time.Since(p.sent)
		if left <= 0 {
			return false
		}
		p.timer.Reset(left)
		select {
		case <-p.changed:
		case <-p.timer.C:
		}
	}
}

// ask sends a message and handles its answer.
func (c *Confirmer) ask(ctx context.Context, p *peerQueue, m *inquiry) {
	failpoint.Point("cluster.confirm.sealed")
	answers, indexes, err := c.send(ctx, p.id, m)
	failpoint.Point("cluster.confirm.answered")
	if err != nil {
		answers = nil
	} else {
		p.distance.add(time.Since(m.sent), func() time.Duration { return c.networkRoundTrip(p.id) })
	}
	noteIndexes(m.following, indexes)
	slow := c.Slow != nil && c.Slow(p.id)
	c.mu.Lock()
	defer c.mu.Unlock()
	p.inFlight--
	p.slow = slow
	c.endFollowing(m.following, err)
	c.handleAnswers(p, m.asked, answers)
}

func (c *Confirmer) networkRoundTrip(id raft.ServerID) time.Duration {
	if c.NetworkRoundTrip == nil {
		return 0
	}
	return c.NetworkRoundTrip(id)
}

func (c *Confirmer) send(ctx context.Context, to raft.ServerID, m *inquiry) (answers []TermAnswer, indexes []uint64, err error) {
	if len(m.terms) > 0 {
		return c.Exchange(ctx, to, m.checks, m.terms)
	}
	answers, err = c.call(ctx, to, m.checks)
	return answers, nil, err
}

// inquiry is what a peer is asked in one message. The next inquiry reuses its memory, except for checks.
type inquiry struct {
	sent   time.Time
	checks []TermCheck
	asked  []question

	following []*Confirmation
	terms     []TermCheck // one for each of following
}

// question is a confirmation in a message.
type question struct {
	*Confirmation
	place int // the index of its check
}

// take empties a queue, seals its confirmations, and builds the message. It returns false if there is nothing to ask.
func (c *Confirmer) take(p *peerQueue, m *inquiry) bool {
	clear(m.asked)
	c.mu.Lock()
	defer c.mu.Unlock()
	m.asked, m.checks = m.asked[:0], make([]TermCheck, 0, len(p.waiting))
	for _, k := range p.waiting {
		if k.ended.Load() || !k.sealed && !c.seal(k) {
			continue
		}
		check := TermCheck{k.r.Shard(), k.term, k.promise}
		place := &k.r.Promises().lastCheck
		if *place >= len(m.checks) || m.checks[*place] != check {
			*place = len(m.checks)
			m.checks = append(m.checks, check)
		}
		m.asked = append(m.asked, question{k, *place})
	}
	clear(p.waiting)
	p.waiting = p.waiting[:0]
	c.takeTerms(p, m)
	if len(m.asked)+len(m.following) == 0 {
		return false
	}
	c.count.Messages++
	p.inFlight++
	return true
}

// handleAnswers counts the answers of a peer. Missing answers count as Denied. The caller holds mu.
func (c *Confirmer) handleAnswers(from *peerQueue, asked []question, answers []TermAnswer) {
	from.standby = true
	for _, q := range asked {
		k, v := q.Confirmation, Denied
		k.left--
		if q.place < len(answers) {
			v = answers[q.place]
		}
		switch {
		case v != Denied:
			k.need--
			from.standby = from.standby && k.ended.Load()
		case !k.ended.Load():
			c.wakeStandbys(k)
		}
		if v == Promised {
			k.r.Promises().note(k, from.id)
		}
		switch {
		case k.need == 0:
			c.end(k, nil)
		case k.need > k.left:
			c.end(k, peer.ErrUnconfirmed)
		}
	}
	for _, k := range from.waiting { // they may have relied on this peer
		if from.standby && !k.ended.Load() && c.needsStandby(k) {
			c.wakeStandbys(k)
		}
	}
}
