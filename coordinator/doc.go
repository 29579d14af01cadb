// Package coordinator routes batches: it splits a batch of any keys by shard, and sends each part
// to a node that can serve it, usually the shard's leader. Clients and nodes use the same code.
//
// The path of one call, such as Session.SetMany:
//
//	Session.SetMany (session.go)      checks limits, numbers the call, keeps it for Retry
//	Coordinator.execute (batch.go)    repeats rounds until nothing is left or time is up
//	└─ batch.round
//	   ├─ batch.split (split.go)      groups the keys by shard, and the shards by node (target.go, routes.go)
//	   │  └─ call.cut (commands.go)     makes a write's commands once: later rounds send the same bytes
//	   ├─ batch.exchange (exchange.go) one request to each node, in parallel; small writes share some (groupedwrites.go)
//	   └─ batch.handleAnswer (answers.go) records what is done and what the next round must repeat
//
// A gateway's small writes first pass a GroupedWriter (groupedwriter.go), which combines them into one call per shard.
// A read begins in reader.go and takes the same path. Package wire defines the messages. Through
// (through.go) replaces a Coordinator in clients that let a node coordinate their batches, which it
// does in servebatch.go. Relay (relay.go) serves clients that don't know about split shards. AskLeader (leader.go) sends requests that aren't batches to a shard's
// leader. Support for older nodes is in oldernodes.go.
//
// It guarantees that a read returns its results in the order of the caller's keys, and that a
// failed write reports the outcome of every key: applied, not applied or unknown. It never reports
// a write as not applied while a copy of it can still be applied. A write belongs to a Session and
// is resent, as the same bytes, until its outcome is known or its time is up. Its number in the
// session lets the state machines apply it only once. A shard may forget a number once no copy of
// the write will be sent again; it refuses copies that arrive later.
//
// An unreachable node does not delay a call if another one can answer. A request that could not be
// sent goes to the next replica at once, which serves reads even if the first node still leads.
// Meanwhile a newer map is fetched in the background, since the node may have a new address. If the
// request may have been sent, the node gets some time to answer before another one is asked.
//
// A batch is not atomic: parts of different shards, and the commands of one part, are separate
// units. Writes are numbered by lanes (package sharding), which never change: if a shard is split, its
// successors know what it has applied.
//
// A batch belongs to the calling goroutine; the goroutines that send its requests write only to
// their own exchange. A session's call belongs to the goroutine that executes it and, between two
// executions, to Session.mu; no other lock is taken while that is held. The map is replaced, never
// edited; leader hints are single atomic words. Only refreshes of the map outlive a call, by a
// second at most. Only this package retries batches.
package coordinator
