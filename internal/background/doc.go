// Package background divides a node's disk and processor time among the work that no call is waiting for.
//
// A task works in steps of a few milliseconds, and calls Budget.Spend after each. The duration of a step includes its
// waits for the disk, so one budget covers both resources without knowing the limits of either. The unit is the worker: a
// limit of 0.5 lets all tasks together work for half of the time. A limit in bytes per second would miss a volume's
// limit on operations, which can also change when its burst credits run out.
//
// # The limit
//
//	the node serves     limit
//	nobody              none
//	only bulk writers   a quarter of the cores, and only for the tasks that can be put off
//	a service           follows the service's latency (limit.go)
//
// A service is a steady stream of calls that are not bulk work; package admission tells them apart. The budget learns their
// usual latency while tasks are idle. The limit falls quickly when calls are much slower than that, and otherwise rises slowly.
// Late timers count like slow calls, because a node that has used up its CPU quota does not see its calls wait.
//
// Pacing must earn its cost. So the time that a call takes for its size does not count. Neither does noise: if some
// intervals have slow calls even at the lowest limit, the limit falls only while more of them do.
//
// # Shares
//
// The tasks that are working divide the limit by their weights, and each has a minimum (task.go), which is lower on a small node. A task whose backlog
// becomes dangerous says so with Budget.SetUrgency, which shortens its pauses and finally ends them. Flushes have
// the highest weight, and are urgent as soon as anything waits for them.
//
// # Ownership
//
// The node calls Run on one goroutine. Any goroutine may call the other methods, which take no lock but Budget.mu.
package background
