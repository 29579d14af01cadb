package cluster

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/access"
	"github.com/manykv/manykv/cluster/internal/audit"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport"
	"github.com/manykv/manykv/transport/certs"
)

// Who did what. Package audit writes and remembers the lines.

// openAudit begins the trail with the node's start.
func (n *Node) openAudit() {
	start := kv.Action{Time: n.began, Name: "node start", Object: n.Name()}
	if n.processes.Lineage(n.logs.LastRecord()).Last().Number > 1 {
		start.Name = "node restart"
	}
	if n.cfg.Version != "" {
		start.Detail = "version=" + n.cfg.Version
	}
	n.audit.Remember(start)
	n.background(n.audit.Run)
}

// Audit logs an action of a gateway's client. It fills in the node, and the outcome that err stands for. a.Time should
// be when the action began; the default is now. If err is a refusal by Access, that gets no line of its own.
func (n *Node) Audit(a kv.Action, err error) {
	access.Unlog(err)
	a.Outcome = audit.Outcome(err)
	n.audit.Log(a)
}

// auditCall begins the line for a native call. It returns a function that logs it, or nil if the call gets no line.
func (n *Node) auditCall(ctx context.Context, from certs.Identity, method byte, request []byte) func(answer []byte, err error) {
	described := audit.Describe(method, request)
	if described.Name == "" {
		return nil
	}
	a := described // only this copy is on the heap, so other calls allocate nothing
	addr, isNode := transport.CallerAddr(ctx)
	if isNode && method != wire.MethodNodes { // nodes ask to join and leave by themselves; all else they only forward
		return nil
	}
	a.Time, a.Interface = time.Now(), "native"
	a.User, a.Address = access.UserOf(from.Role, from.Name), addr
	return func(answer []byte, err error) {
		redirected, err := audit.Result(method, answer, err)
		if err != nil {
			a.Outcome = audit.Outcome(err)
		}
		if !redirected {
			n.audit.Log(a)
		}
	}
}

const (
	// gatherTimeout is how long a page waits for a node that hangs.
	gatherTimeout = 500 * time.Millisecond
	// maxRecentBytes is more than a node's lines take as JSON, even if every byte is escaped.
	maxRecentBytes = 2 << 20
)

// RecentActions returns up to 100 of the latest actions and events that the cluster's nodes remember, the newest first.
// Show all of them: they are chosen so that a busy user does not hide others. It omits nodes that don't answer.
func (n *Node) RecentActions(ctx context.Context) []kv.Action {
	m := n.peers.Map()
	if m == nil {
		return n.audit.Recent()
	}
	ctx, cancel := context.WithTimeout(ctx, gatherTimeout)
	defer cancel()
	byNode := make([][]kv.Action, len(m.Nodes))
	wait.Each(slices.All(m.Nodes), func(i int, node sharding.Node) {
		if node.ID == n.self.Name {
			return
		}
		answer, err := n.peers.Call(ctx, node.ID, wire.MethodAudit, wire.AuditRequest{Op: wire.AuditRecent}.Append(nil))
		if err != nil || len(answer) > maxRecentBytes || json.Unmarshal(answer, &byNode[i]) != nil {
			byNode[i] = nil
		}
	})
	return audit.Latest(append(slices.Concat(byNode...), n.audit.Recent()...))
}

// serveAudit serves wire.MethodAudit. A report needs nothing here, because handle logs it like other actions.
func (n *Node) serveAudit(request []byte) ([]byte, error) {
	q, err := wire.DecodeAuditRequest(request)
	if err != nil || q.Op != wire.AuditRecent {
		return nil, err
	}
	return json.Marshal(n.audit.Recent())
}
