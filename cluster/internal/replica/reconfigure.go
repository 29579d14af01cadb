package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/internal/wait"
)

// stepTimeout limits a step: a change is committed within a round trip unless there is no majority.
const stepTimeout = 2 * peer.CallTimeout

// ErrStepping means that another step of the group's reconfiguration is in progress.
var ErrStepping = errors.New("another step is being taken")

// Reconfigure takes one step from the group's servers towards the wanted ones, and returns its
// description. It returns "" if the group has the wanted servers and its configuration is
// committed. Before a change it calls prepare, which returns an error if the change must wait, or a
// description of what it did instead of the change.
func (r *Replica) Reconfigure(ctx context.Context, want []raft.ServerID, prepare func(ctx context.Context, have []raft.Server, c Change) (did string, err error)) (did string, err error) {
	if !r.changing.TryLock() {
		return "", ErrStepping
	}
	defer r.changing.Unlock()
	ctx, cancel := context.WithTimeout(ctx, r.net.Patience(stepTimeout))
	defer cancel()
	group := r.raft.Load()
	if group == nil || !r.announced(group) {
		return "", peer.ErrNotReady
	}
	have := r.configuration()
	c, ok := nextChange(have, want, r.self)
	if !ok {
		return "", r.confirmServers(ctx, group, have)
	}
	// Raft sends a promotion before it counts the new voter, and so ignores a very quick answer. If
	// the majority needs that voter, only another entry commits the promotion.
	if r.promotionInDoubt {
		if err := r.confirmServers(ctx, group, have); err != nil {
			return "", err
		}
	}
	if did, err := prepare(ctx, have, c); err != nil || did != "" {
		return did, err
	}
	if c.Op == raft.RemoveServer && !r.mayRemove(ctx, c.Server) {
		return "", fmt.Errorf("waiting before %s until the leader has verified its replica, because another one is damaged", c)
	}
	return c.String(), r.change(ctx, group, c)
}

// committedConfiguration is a configuration that is known to be committed.
type committedConfiguration struct {
	term    uint64
	servers []raft.Server
}

// Change is one configuration change.
type Change struct {
	Op     raft.ConfigurationChangeCommand
	Server raft.ServerID
}

func (c Change) String() string {
	switch c.Op {
	case raft.AddNonvoter:
		return fmt.Sprintf("adding %s", c.Server)
	case raft.AddVoter:
		return fmt.Sprintf("giving %s its vote", c.Server)
	default:
		return fmt.Sprintf("removing %s", c.Server)
	}
}

// nextChange returns the next change from the current servers towards the wanted ones, or false if
// there is none. last, the leader, is removed after all others.
//
// There is at most one voter more than wanted at any time, so that a group does not grow while
// several of its servers are replaced.
func nextChange(have []raft.Server, want []raft.ServerID, last raft.ServerID) (Change, bool) {
	var unwanted, waiting raft.ServerID
	voters := 0
	for _, s := range have {
		wanted, votes := slices.Contains(want, s.ID), s.Suffrage == raft.Voter
		switch {
		case !wanted && !votes:
			return Change{raft.RemoveServer, s.ID}, true
		case !wanted && (unwanted == "" || unwanted == last):
			unwanted = s.ID
		case wanted && !votes && waiting == "":
			waiting = s.ID
		}
		if votes {
			voters++
		}
	}
	for _, id := range want {
		if !slices.ContainsFunc(have, func(s raft.Server) bool { return s.ID == id }) {
			return Change{raft.AddNonvoter, id}, true
		}
	}
	switch {
	case unwanted != "" && (waiting == "" || voters > len(want)):
		return Change{raft.RemoveServer, unwanted}, true
	case waiting != "":
		return Change{raft.AddVoter, waiting}, true
	}
	return Change{}, false
}

// configuration returns the servers of the newest configuration, committed or
// not, sorted.
func (r *Replica) configuration() []raft.Server {
	group := r.raft.Load()
	if group == nil {
		return nil
	}
	future := group.GetConfiguration() // answers at once, from memory
	if future.Error() != nil {
		return nil
	}
	servers := slices.Clone(future.Configuration().Servers)
	slices.SortFunc(servers, func(a, b raft.Server) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return servers
}

// serversWith returns the servers of the newest configuration with the given suffrage, sorted.
func (r *Replica) serversWith(suffrage raft.ServerSuffrage) []raft.ServerID {
	var ids []raft.ServerID
	for _, s := range r.configuration() {
		if s.Suffrage == suffrage {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// confirmServers verifies that the newest configuration is committed, by committing another entry after it.
// The caller holds r.changing, so nothing else changes the configuration while this replica leads.
func (r *Replica) confirmServers(ctx context.Context, group *raft.Raft, have []raft.Server) error {
	term := group.CurrentTerm()
	if p := r.committedServers; p != nil && p.term == term && slices.Equal(p.servers, have) {
		return nil
	}
	if err := r.announce(ctx, group); err != nil {
		return fmt.Errorf("verify that the configuration is committed: %w", err)
	}
	if !r.Leads() || group.CurrentTerm() != term || !slices.Equal(r.configuration(), have) {
		return peer.ErrNotLeader
	}
	r.committedServers = &committedConfiguration{term: term, servers: have}
	r.promotionInDoubt = false
	return nil
}

// VotersAfter returns the servers that vote once the change is made.
func (c Change) VotersAfter(have []raft.Server) (voters []raft.ServerID) {
	for _, s := range have {
		votes := s.Suffrage == raft.Voter || c.Op == raft.AddVoter && s.ID == c.Server
		if votes && (c.Op != raft.RemoveServer || s.ID != c.Server) {
			voters = append(voters, s.ID)
		}
	}
	return voters
}

// change makes one change and waits until it is committed. After an error it may or may not have
// been made, which the next step finds out. The caller holds r.changing.
//
// Raft can make a change conditional on the index of the configuration for which it is meant, but
// GetConfiguration does not return that index (v1.7.3). While this replica leads, nothing else
// changes the configuration. If a change is made twice after all, the next step removes the surplus
// server.
func (r *Replica) change(ctx context.Context, group *raft.Raft, c Change) error {
	const anyIndex = 0
	r.committedServers = nil // the same servers may return later, uncommitted
	r.pending.Add(1)
	err := wait.Until(ctx, func() error {
		defer r.pending.Add(-1)
		var future raft.IndexFuture
		switch c.Op {
		case raft.AddNonvoter:
			future = group.AddNonvoter(c.Server, raft.ServerAddress(c.Server), anyIndex, enqueueTimeout)
		case raft.AddVoter:
			future = group.AddVoter(c.Server, raft.ServerAddress(c.Server), anyIndex, enqueueTimeout)
		default:
			future = group.RemoveServer(c.Server, anyIndex, enqueueTimeout)
		}
		err := future.Error() // blocks as long as the group has no majority
		r.noteTransfer(err)
		return err
	})
	if err != nil {
		r.promotionInDoubt = c.Op == raft.AddVoter
		return fmt.Errorf("%s: %w", c, err)
	}
	return nil
}
