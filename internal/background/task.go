package background

// Task is a kind of background work.
type Task uint8

// The tasks of a node.
const (
	Flush      Task = iota // moves write buffers to tables
	BulkWrites             // the writes of buckets that take more than their share
	Compaction
	Expiry
	Warming // fills the value cache
	Pruning // removes deleted buckets from the value cache
	KeyFilters
	Indexes
	Sizes
	Scrubbing
	Hashing
	Transfer // sends or receives a shard
	Backup
	taskCount
)

// policy says how much of the budget a task gets.
type policy struct {
	name       string
	weight     float64
	minWorkers float64
	deferrable bool // nobody is waiting for the result, so the task also yields to bulk writers
}

// The highest minimums are for flushes, which writes need, and for the tasks that give a shard another copy.
var policies = [taskCount]policy{
	Flush:      {name: "flush", weight: 10, minWorkers: 0.25},
	BulkWrites: {name: "bulk-writes", weight: 8, minWorkers: 0.04},
	Compaction: {name: "compaction", weight: 4, minWorkers: 0.05, deferrable: true},
	Expiry:     {name: "expiry", weight: 4, minWorkers: 0.05, deferrable: true},
	Warming:    {name: "warming", weight: 4, minWorkers: 0.1},
	Pruning:    {name: "pruning", weight: 2, minWorkers: 0.05, deferrable: true},
	KeyFilters: {name: "key-filters", weight: 2, minWorkers: 0.02, deferrable: true},
	Indexes:    {name: "indexes", weight: 2, minWorkers: 0.05, deferrable: true},
	Sizes:      {name: "sizes", weight: 2, minWorkers: 0.05, deferrable: true},
	Scrubbing:  {name: "scrubbing", weight: 1, minWorkers: 0.05, deferrable: true},
	Hashing:    {name: "hashing", weight: 4, minWorkers: 0.25},
	Transfer:   {name: "transfer", weight: 4, minWorkers: 0.25},
	Backup:     {name: "backup", weight: 2, minWorkers: 0.1},
}

func (t Task) String() string { return policies[t].name }
