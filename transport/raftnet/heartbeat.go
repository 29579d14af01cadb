package raftnet

import (
	"fmt"
	"maps"
	"time"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/transport"
)

// Raft sends a follower one heartbeat at a time, and backs off if it fails. If every answer took
// longer than heartbeatTimeout, as on overloaded hosts, no leader would last. So the request for a
// heartbeat also succeeds with the late answer to an earlier one, and a leader stays as long as
// answers keep arriving. Reads do not rely on heartbeats: package readindex confirms them.

// beat sends a heartbeat, and waits for the answer to it or to an earlier one of the same term.
func (g *Group) beat(target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	answers := g.beatAnswers(target)
	d := dispatch{queue: transport.QueueControl, timeout: heartbeatTimeout, lazy: true, beat: true}
	d.complete = func(c *request, msg any) {
		select {
		case <-answers: // an older answer
		default:
		}
		answers <- heldAnswer{c, msg}
	}
	own, err := g.start(target, args, d)
	if err != nil {
		return err
	}
	timer := time.NewTimer(heartbeatTimeout)
	defer timer.Stop()
	for {
		select {
		case a := <-answers:
			// The clock decides: after a pause of the whole process, an old answer may be ready.
			if a.request.term != own.term || time.Since(a.request.sent) > lateBeatTimeout {
				g.net.count.late.Add(1)
				continue
			}
			if f, refused := a.msg.(*failure); refused {
				return f.errorFrom(target)
			}
			*resp = *a.msg.(*raft.AppendEntriesResponse)
			return nil
		case <-timer.C:
			g.forgetOldBeats()
			return fmt.Errorf("raftnet: no answer from %s within %v", target, heartbeatTimeout)
		case <-g.stop:
			return raft.ErrTransportShutdown
		}
	}
}

// beatAnswers returns the channel for a server's answers to heartbeats. It holds one, which may
// arrive between two heartbeats.
func (g *Group) beatAnswers(target raft.ServerAddress) chan heldAnswer {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.follower(target).beatAnswers
}

// forgetOldBeats removes the heartbeats whose answers would be too late.
func (g *Group) forgetOldBeats() {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.pending, func(_ uint64, c *request) bool { return c.beat && time.Since(c.sent) > lateBeatTimeout })
}
