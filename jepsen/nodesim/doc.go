// Package nodesim simulates whole nodes: the real cluster.Open, clients and stores, in virtual time,
// on a network in memory.
//
// This package is for manykv's own tests, and is not part of its public API.
//
// A scenario is a script, in which time.Sleep costs only the work that the nodes do meanwhile:
//
//	nodesim.Run(t, nodesim.Config{Nodes: 3}, func(t *testing.T, c *nodesim.Cluster) {
//		w := c.StartWorkload(1)
//		leader := c.Leader(1)
//		leader.Kill()
//		w.AwaitServing()
//		leader.Start()
//		c.AwaitConverged()
//		w.Finish()
//	})
//
// It promises that nodes run with the timers of production, and that its checks see only what clients
// and operators can see. A Workload compares every recovery with the promised bound. A run that fails, panics or stalls keeps its log.
//
// It does not simulate QUIC, paused processes or skewed clocks. A disk fails
// only the reads and the growth of tables and journal segments. A seed repeats the faults, but not the
// order of goroutines or the nodes' own random choices.
//
// A kill keeps all that was written. A power cut loses unsynced sectors of journal segments, of the kept
// log, and of the files that the store appends to, such as tables and manifests. Everything else is
// durable at once, so a missing sync goes unnoticed there: the creation, renaming and removal of files,
// bbolt's files (votes, the list of segments, a boltdb journal), the journal's watermark, and the node's
// small files, such as its identity. Package jepsen/disk covers those. A process ends only while all
// its goroutines wait, which they do inside a sync only if the disk is slow, stalled or throttled.
//
// Scripts follow the rules of package virtual. They may call everything from several goroutines, except Cluster.NewNode.
package nodesim
