// Package jepsen runs manykv as real processes, breaks them while clients use
// them, and judges what the clients saw.
//
// It promises that a history is called linearizable only if a checker has found, for
// every key, an order of the operations that explains all of them; that a write of
// unknown outcome may take effect at any later time, or never; that a seed repeats the
// same calls and faults, though not their timing; and that every run leaves a report,
// its history and the nodes' logs, and after a failure also the nodes' data.
//
// It refuses to treat a checker's timeout as a success, to judge several keys at once
// (batches are not atomic), to corrupt more than one node at a time, and to continue
// after a fault that it could not undo.
//
// The path of a run: Run (run.go) forms a Cluster (cluster.go), starts the tasks
// (Registers, Adds, Counters, Sessions, Listing, Expiry, Watching, Redis, Pipelines, Ordered) and the Nemesis (nemesis.go;
// fault.go lists the kinds, processfaults.go, exchange.go, certificates.go, growthfaults.go,
// netfaults.go and diskfaults.go inject them), waits until the cluster has recovered (heal.go, growth.go), and
// judges the results (check.go, resolve.go and each task). Result.Save writes the report (evidence.go, page.go).
// Demo (demo.go) uses the same parts to grow a cluster without faults.
//
// History owns the clock for all times. A caller of a task owns its random numbers and
// its clients; the hot keys are shared behind a lock. While Nemesis runs, nothing else
// touches processes, network and disks; it undoes every fault before it returns. A
// Process owns its child, which dies with the thread that started it (Linux).
package jepsen
