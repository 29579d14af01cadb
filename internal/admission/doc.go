// Package admission decides when a write is proposed, when it waits, and when it is refused.
//
// Raft's log has no priorities, and nothing can be taken back from it. So a leader keeps only enough
// work in Raft to keep the disks and the network busy. The rest waits in the shard's Queue, where
// it can be overtaken, dropped or refused.
//
//	   coordinator                        the shard's leader
//	──► Throttle ──► request ──► checks ──► Queue ─┬─ small ─┬─► rounds ──► Raft
//	                                               └─ large ─┘
//
// # Terms
//
// A proposal is the commands of one request for one shard. Its cost is the bytes that it carries,
// plus those of the stored values that it touches: a new TTL for a value of 8 MiB costs 8 MiB. It
// is large if it costs at least 32 KiB per command, so small calls that share a request stay small.
//
// A bucket is heavy if the node's leaders get many writes, and it has at least half as many as the
// heaviest one. Its calls are bulk work, except those that are much smaller than its usual writes.
// All other calls are light, and a steady stream of them is a service (package background).
//
// A shard is overdue if Raft has had its writes for 200 ms and has answered none. After 5 s, which
// is longer than an election takes, it is stalled. The same goes for writes that wait for a full store.
//
// # When a write waits
//
// Small and large proposals wait separately, and small ones go first. Within a class, buckets get
// equal shares, and a light proposal does not wait behind its bucket's bulk work (order.go).
// Each class has a window: the cost that it may have in Raft. A proposal waits while that is full.
// An empty window admits any cost, so no class can starve another.
//
//   - The window for small proposals is 1 MiB. While a round of less than 32 KiB is in Raft, they
//     also wait until it ends or they have gathered as much, and then share a round (decision 0021).
//   - The window for large proposals is 32 times the cost of the node's cheapest write in the last
//     few seconds, and at least 128 KiB. So it is wide for an import alone, and narrow beside small
//     writes. The shards that have large proposals get equal shares of it. A proposal that touches
//     nothing enters command by command, in order.
//
// With many shards, a single large command exceeds a share. Such commands take turns, in the order
// in which their shards asked: as many at a time as fit the node's window, and at least two. An
// overdue shard counts for neither shares nor turns.
//
// Measuring reads the stored values, so on arrival it stops after 1 MiB. Large proposals that touch
// more are deferred: they wait as a third class, with a window of the same size, and are measured
// one at a time. They are bulk work, and take no turns.
// Refusing them at once would not help: their callers would
// return with new ones, and the disk would do nothing but measure.
//
// All windows grow with the duration of the fastest recent commit, because distant followers need
// more in flight. Per shard, none exceeds 16 MiB, or a quarter of the node's memory for writes.
//
// Whatever the windows allow, writes also wait for the stores (hold.go). Otherwise they would wait
// while they are applied, and all reads of the shard with them.
//
//   - Bulk writes slow down or stop while the leader's store is under Pressure. Light ones stop only
//     when it is full.
//   - Beside a service, bulk writes have a window of 128 KiB and draw on the node's background budget.
//     They also wait for a follower under pressure, but for at most half of the time. A write that
//     has used a quarter of its time skips both waits, and after half of it also that window.
//
// # When a leader refuses a write
//
// A slow shard is no reason to refuse: a write waits as long as it has memory and time. On arrival:
//
//  1. The shard is stalled, or its replica is closed: kv.ErrUnavailable.
//  2. It is large, and the shard is overdue and holds as much of the node's memory for writes as is
//     free: kv.ErrUnavailable. A shard that becomes overdue also drops its newest large proposals
//     down to that cap, so n stuck shards leave 1/(n+1) of the memory.
//  3. That memory is used up, or the shard holds six times what is free (eight times if the proposal
//     is small, and twice for bulk work beside a service): kv.ErrBusy.
//  4. It combines several calls, and would wait behind other deferred proposals: kv.ErrTooLarge.
//     Coordinators then resend each call alone, which frees the small ones.
//
// When it is first in its class:
//
//  5. It is late, and it is deferred or more than 1 MiB waits behind it: kv.ErrBusy. Otherwise the
//     shard would only work for callers that are about to give up. It is late in the last ninth of
//     its request's time. A deferred proposal is also late if the time left is less than both its
//     wait and three rounds.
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
// A coordinator retries kv.ErrUnavailable until the deadline. It retries kv.ErrBusy six times, with
// pauses of about half a second in total, but not after a wait of over 1 s that leaves less than 2 s.
// Under overload, retries would multiply the traffic and leave most batches partly applied. So its
// Throttle counts the unfinished writes of each shard and class. Here, a write's part for a shard
// is large if its keys and values total at least 32 KiB. There are two more rules:
//
//  7. A shard has a backlog of more than 256 writes and 1 MiB, whose first has waited for 1 s, and
//     the count is 1/16 above its peak in the 10 to 20 s before that. A new write then fails whole
//     with kv.ErrBusy after about 20 ms, before it is encoded. Each write that is held back lowers
//     that limit by one, down to 256, so the backlog drains. A fixed set of callers that write to
//     the same shards and await their answers never reaches it. Buckets with few of the
//     waiting writes are exempt.
//  8. On a node, calls of 32 KiB or more that wait only for stalled shards share a budget, an eighth
//     of request_bytes. One that does not fit fails with kv.ErrUnavailable.
//
// Rule 7 spares a Retry and a request with an idempotency key. A gateway that divides a write by
// shard applies it to each part.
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
// time, which keeps commands in order. Queue.mu is taken before Scheduler.mu and the locks of the
// budgets, of the buckets' usage and of Log.Pressure.
package admission
