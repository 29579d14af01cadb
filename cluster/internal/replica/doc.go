// Package replica runs a node's replicas of shards: each is a member of its shard's Raft group, and
// a Set holds them all.
//
//	Replica.Propose ──► raft ──► stampingLog ──► raftlog.AsyncLog ──► snapshot.Log ──► raftlog.Shard
//	      │                │
//	      │                └─ committed ──► snapshot/apply.go ──► fsm.Data.Apply
//	      ▼                                                             │
//	its wait function ◄──────────── outcome.go ◄────────────────────────┘
//
// raftlog.AsyncLog lets a leader send entries to the others while it is still writing them to its
// own disk. Package admission decides when a proposal enters Raft.
//
// It guarantees:
//   - A write is reported as not applied only if Raft can never commit it.
//   - A replica that starts without a log takes no part in elections until it has caught up,
//     unless its group began with it (votingstatus.go).
//   - A change with a watched, missing key is applied only if no earlier entry has set that key since the read (absence.go).
//   - Shard time never runs faster than real time, so nothing expires early (shardtime.go). It counts through
//     outages, even if one wall clock is wrong (downtime.go).
//   - A replica that lacks data serves nothing, and votes only if its log is intact (lifecycle.go).
//   - A crash does not take a replica back: it serves nothing until it has replayed its log (replay.go).
//   - A repair checks the damage again before it deletes anything, and keeps
//     an intact log and its vote (repairplan.go).
//   - A log is dropped only after the leader of the meta group has confirmed that it belongs
//     elsewhere, or a majority without this replica has committed all of it (startover.go).
//   - A shard that is split off another one begins with all of the other's voters. Its state
//     survives a crash on each of them that stands for election or acknowledges entries (child.go, replaysplit.go).
//
// The node's control goroutine opens, restarts and drops replicas; after a split, a goroutine of the
// Set opens the new shard's. Other goroutines find them without a lock, behind an atomic pointer. A
// running replica has a goroutine that announces its terms (lead), a joining replica also one that waits
// until it has caught up (qualify), one replays the log after a crash, and a few run its rounds of proposals. Close ends
// them all, and waits for proposals for at most drainTimeout. Set.Repair runs one for each damaged replica.
//
// Lock order: Replica.changing, during one step of a configuration change or a split; Set.locks,
// a parent's before its child's; Set.editing or Replica.mu, for opening and closing.
// load.mu, lagWait.mu and Replica.stamping are held alone. Replica.savingEpoch precedes only wallClocks.mu.
package replica
