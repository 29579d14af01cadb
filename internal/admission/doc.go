// Package admission decides when a write is proposed, when it waits, and when it is refused.
//
// Raft's log has no priorities, and nothing can be taken back from it. So a leader keeps only enough
// work in Raft to keep the disks and the network busy. The rest waits in the shard's Queue, where
// it can be overtaken, dropped or refused.
//
//	   coordinator                        the shard's leader
//	──► Throttle ──► request ──► checks ──► Queue ─┬─ small ─┬─► rounds ──► Raft
//	       ▲                                  │    └─ large ─┘
//	       └────────────── busy ──────────────┘
//
// # Terms
//
// A proposal is the commands of one request for one shard. Its cost is the bytes that it carries,
// plus those of the stored values that it touches: a new TTL for a value of 8 MiB costs 8 MiB. It
// is large if it costs at least 32 KiB per command, so small calls that share a request stay small.
//
// A shard is stalled if it has had writes to commit for 5 s, and has committed none. That is longer
// than an election takes.
//
// # When a write waits
//
// Small and large proposals wait separately, each in the order of arrival, and small ones go first.
// Each class has a window: the cost that it may have in Raft. A proposal waits while that is full.
// An empty window admits any cost, so neither a class nor a shard can starve another.
//
//   - The window for small proposals is 1 MiB. While a round of less than 32 KiB is in Raft, they
//     also wait until it ends or they have gathered as much, and then share a round (decision 0021).
//   - The window for large proposals is 32 times the cost of the node's cheapest write in the last
//     few seconds, and at least 128 KiB. So it is wide for an import alone, and narrow beside small
//     writes. The shards that have large proposals get equal shares of it. A proposal that touches
//     nothing enters command by command, in order.
//
// Measuring reads the stored values, so on arrival it stops after 1 MiB. Large proposals that touch
// more are deferred: they wait as a third class, with a window of the same size, and are measured
// one at a time. Refusing them at once would not help: their callers would return with new ones,
// and the disk would do nothing but measure.
//
// Both sizes grow with the time of the fastest recent commit, because distant followers need more
// in flight. Neither exceeds 16 MiB, or a quarter of the node's memory for writes.
//
// # When a leader refuses a write
//
// On arrival:
//
//  1. The shard is stalled, or its replica is closed: kv.ErrUnavailable.
//  2. The node's memory for writes is used up, or the shard has reached its cap: kv.ErrBusy. The cap
//     is the memory that is still free, so n shards leave 1/(n+1) of it. For small proposals, the
//     cap is eight times the free memory.
//  3. It is small, and the small ones have a backlog whose first has waited for 1 s: kv.ErrBusy. A
//     class has a backlog if its waiting proposals, without the first, cost more than 1 MiB.
//  4. It combines several calls, and would wait behind other deferred proposals: kv.ErrTooLarge.
//     Coordinators then resend each call alone, which frees the small ones.
//
// When it is first in its class:
//
//  5. It has waited longer than remains until its request's deadline, and there is a backlog:
//     kv.ErrBusy. Otherwise the shard would only work for callers that are about to give up.
//  6. It touches more than 128 MiB, or 8 MiB if it combines calls (kv.ErrTooLarge), or the disk has
//     no room for the values that it rewrites (kv.ErrNoSpace; on arrival unless it is deferred).
//
// Raft itself refuses commands if the node no longer leads, or if its own queue is full for 1 s.
//
// Commands whose caller has given up are dropped, unless Raft has them. The request's context tells:
// clients send their deadline with each request and a frame when they cancel it, and a closed
// connection cancels all its requests.
//
// A refusal only says that this copy was not proposed. If an earlier copy got no answer, the
// coordinator keeps the outcome unknown until the state machine answers.
//
// # When a coordinator refuses a write
//
// A coordinator retries kv.ErrUnavailable until the deadline, and kv.ErrBusy six times, with pauses
// of about half a second in total. Under overload, that alone would multiply the traffic and leave
// most batches partly applied. So its Throttle counts the open writes of each shard and class. By
// rules 7 and 8, a new write fails whole with kv.ErrBusy before it is encoded: after about 20 ms,
// or half a second if it is large.
//
//  7. One of its shards has a backlog of more than 256 open writes, whose first has waited for 1 s.
//     This is rule 3 without the leader, whose answers may be stuck in the same congestion.
//  8. One of its shards is at its limit. A leader's kv.ErrBusy sets the limit to the bytes that are
//     open, and refusals of later writes halve it, down to 128 KiB. Successes raise it, and it
//     lapses if it is not reached for 2 s.
//  9. On a node, calls of 32 KiB or more that wait only for stalled shards share a budget, an eighth
//     of request_bytes. One that does not fit fails with kv.ErrUnavailable.
//
// Rules 7 and 8 spare a Retry and a request with an idempotency key. A gateway that divides a write
// by shard applies them to each part.
//
// # Checks before the queue
//
// These protect other resources, and know nothing of classes or stalls:
//
//   - Memory is reserved before it is allocated. The transport refuses any request beyond its
//     budget, or beyond a connection's number of requests (kv.ErrBusy). A node's coordinator waits
//     for memory before it copies 1 MiB or more. The budgets are separate because a write holds one
//     while it needs the next.
//   - A burst of requests of any kind starts a few at a time, so that heartbeats get a processor.
//   - A full disk or quota refuses writes that add data (kv.ErrNoSpace, decision 0042).
//
// # Goroutines and locks
//
// Each round has a goroutine, which ends when Raft has answered. Only one per shard appends at a
// time, which keeps commands in order. Queue.mu is taken before Scheduler.mu and the budget's lock.
package admission
