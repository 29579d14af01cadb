package gossip

import (
	"math/rand/v2"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/manykv/manykv/internal/wait"
)

const (
	// requestEvery is how often a node that has just started asks a peer for the load of single nodes. It tries several,
	// because a peer may have just started too, or run a program that does not answer.
	requestEvery = time.Second
	// maxAskers is how many such requests may wait. Others are dropped, and repeated.
	maxAskers = 8
)

// reportLoad reports what this node serves to all nodes, until the node stops.
func (a *Agent) reportLoad() {
	a.cfg.History.Report(a.ctx, a.cfg.Peers.Self().Name, a.cfg.Meter, a.sendToOthers, a.cfg.Logger)
}

// sendToOthers sends a datagram to each of the other nodes.
func (a *Agent) sendToOthers(message []byte) {
	list := a.list.Load()
	if list == nil {
		return
	}
	for _, m := range a.others() {
		if err := list.SendBestEffort(&m.node, message); err != nil {
			a.cfg.Logger.Debug("gossip: load not sent", "peer", m.node.Name, "error", err)
		}
	}
}

// requestHistory asks peers for the load of single nodes, for as long as the recorder can use it.
func (a *Agent) requestHistory(list *memberlist.Memberlist) {
	for range wait.Every(a.ctx, requestEvery) {
		request, again := a.cfg.History.Request(a.cfg.Peers.Self().Name)
		if !again {
			return
		}
		if others := a.others(); request != nil && len(others) > 0 {
			a.sendReliably(list, others[rand.IntN(len(others))], request)
		}
	}
}

// answerHistory answers the requests of other nodes, until this one stops.
func (a *Agent) answerHistory(list *memberlist.Memberlist) {
	for {
		select {
		case asker := <-a.askers:
			if m, answer := a.get(asker), a.cfg.History.Answer(); m.alive && answer != nil {
				a.sendReliably(list, m, answer)
			}
		case <-a.ctx.Done():
			return
		}
	}
}

// sendReliably sends a message in a stream, which needs no UDP and has no limit on its size.
func (a *Agent) sendReliably(list *memberlist.Memberlist, to member, message []byte) {
	if err := list.SendReliable(&to.node, message); err != nil {
		a.cfg.Logger.Debug("gossip: history not sent", "peer", to.node.Name, "error", err)
	}
}
