// Package access decides which calls a user may make.
//
// Each node keeps the whole table of users in memory, so that it can check calls without asking
// others. Only the first node that a call reaches checks it: nodes trust each other, and don't
// check forwarded calls again.
//
//	client ── certificate ──► Checker.Admit ────────┐
//	                                                ├─► table of users ◄── Checker.Run ◄── catalogue, or a node that has it
//	client of a gateway ────► Checker.Authenticate ─┘
//
// It guarantees:
//   - After a start, a node only uses a table that the leader of the meta group has confirmed.
//     Otherwise a node that was down while the first user was added would admit everybody. The
//     exception is a meta group without a majority, which must not stop the shards that have one.
//   - A node never uses an older table than it has used before, even after a power cut.
//   - A revocation takes effect on every node before it is acknowledged. A node that misses an announcement catches up
//     within a second of reaching the others. A new user is admitted at once.
//   - A removed user's certificates stay invalid if the name returns.
//   - No client reaches a shard with a bucket ID from another cluster or a lost history, even without users.
//   - Refusing an unknown user takes as long as refusing a wrong secret.
//
// A node that is cut off keeps its table, so a revocation fails and names that node. Refusing all clients instead would
// stop every shard together with the meta group. Roles are not in certificates, where they could not be revoked.
// Secrets are generated, because chosen passwords would need a slow hash for each connection.
//
// The table is replaced, never edited. The node runs Checker.Run in its own goroutine.
// bucketNames.mu is the only lock; nothing is called while it is held.
package access
