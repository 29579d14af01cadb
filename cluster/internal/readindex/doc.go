// Package readindex confirms that a leader still leads, so that it may answer a linearizable read.
//
//	read ──► Confirmer.Begin ──► one message to each peer that is needed (standby.go), for all waiting reads
//	                                  │
//	         Confirmation.Wait ◄── a majority is still in the leader's term: the index to apply first
//
// It guarantees:
//   - A read index covers every write that any node acknowledged before Begin. readindex.go
//     explains why; no clock is involved.
//   - A lease, for reads at the level kv.Lease, is used only while a majority has promised not to
//     elect another leader. lease.go explains why that is safe, and what it requires of clocks.
//   - Every confirmation ends, with an index or with the reason why there is none.
//
// A Confirmer has one goroutine for each peer, until Forget or Close, and one for each message to a distant peer
// (distance.go). Confirmer.mu guards its confirmations and the Promises of all Leaders. While it is
// held, only methods of Leader are called, which must not block.
package readindex
