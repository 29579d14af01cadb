//go:build linux

package jepsen

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/manykv/manykv/jepsen/nemesis"
	"github.com/manykv/manykv/jepsen/testbed"
)

// Config configures a run. The zero value of a field is its default.
type Config struct {
	testbed.Setup
	// Length is how long faults are injected; default 10 minutes.
	Length time.Duration
	// Faults are the names of the kinds to inject; the default is that of nemesis.Nemesis.Kinds.
	Faults []string
	// AtOnce is the maximum number of overlapping faults; default 3.
	AtOnce int
	// First is the kind of the first fault; default any.
	First string
	// Tasks are the clients' tasks, some of TaskNames; default: all.
	Tasks []string
	// Pace is the number of calls per second of the task registers; default 400. Its workers with
	// leader reads make an eighth more.
	Pace int
	// Releases are builds of other versions, which nemesis.Exchange gives to nodes during the first third of the run.
	Releases []testbed.Program
	// S3Server is the path of versitygw, to which the task backup then writes; default: it writes to a directory.
	S3Server string
	// Progress receives a line every few seconds; default: none.
	Progress io.Writer
	// Replay is the command that repeats the run.
	Replay string
}

const (
	redisTask, pipelinesTask, limitsTask, backupTask = "redis", "pipelines", "limits", "backup"
	httpTask, importTask, reloadsTask                = "http", "import", "reloads"
	transactionsTask                                 = "transactions"
	goRedisTask, plainHTTPTask                       = "go-redis", "plain-http"
	typeScriptTask, pythonTask                       = "typescript", "python"
	// registerWorkers is the number of concurrent callers in the task registers.
	registerWorkers = 16
	runPace         = 400
	progressEvery   = 10 * time.Second
	// spareNodes is how many nodes can be added. They can leave and be added again.
	spareNodes = 2
	// longRun is the length from which the default faults are certain to hold up some imports.
	longRun = 5 * time.Minute
	// fullRun is the default length. Shorter runs have health faults only if they name them.
	fullRun = 10 * time.Minute
)

func (c Config) withDefaults() (Config, error) {
	c.Length = cmp.Or(c.Length, fullRun)
	c.AtOnce = cmp.Or(c.AtOnce, 3)
	c.Pace = cmp.Or(c.Pace, runPace)
	if c.Tasks == nil {
		c.Tasks = slices.Clone(TaskNames)
	}
	if c.Faults != nil && !slices.Contains(c.Faults, nemesis.Exchange) && c.First != nemesis.Exchange {
		c.Releases = nil // no node would run them
	}
	if c.Progress == nil {
		c.Progress = io.Discard
	}
	for _, name := range c.Tasks {
		if !slices.Contains(TaskNames, name) {
			return c, fmt.Errorf("jepsen: unknown task %q, want one of %q", name, TaskNames)
		}
	}
	if c.Length < 0 || c.AtOnce < 0 || c.Pace < 0 || c.Nodes < 1 {
		return c, fmt.Errorf("jepsen: Length %v, AtOnce %d, Pace %d, Nodes %d: want none below 0, and at least one node", c.Length, c.AtOnce, c.Pace, c.Nodes)
	}
	return c, nil
}

// TaskNames are the names of all tasks.
var TaskNames = []string{
	"registers", "adds", "counters", "sessions", "listing", "large", "expiry", "watching", redisTask, pipelinesTask,
	"ordered", "reindexing", limitsTask, backupTask, "writer", "retries", httpTask, importTask, "freshness", reloadsTask,
	transactionsTask, goRedisTask, plainHTTPTask, typeScriptTask, pythonTask,
}

// hasTask reports whether the run has any of some tasks.
func (c Config) hasTask(names ...string) bool {
	return slices.ContainsFunc(c.Tasks, func(task string) bool { return slices.Contains(names, task) })
}

// batchesRedis reports whether the i-th node lets Redis commands span slots, and orders them only within a tag. Every other
// node does if a task needs that for its spread bucket. The rest keep the defaults.
func (c Config) batchesRedis(i int) bool {
	return i%2 == 0 && c.hasTask("registers", redisTask, pipelinesTask)
}

// healthFaults returns the chosen kinds of faults that last until the cluster reacts.
func (c Config) healthFaults() []string {
	const minNodes = 3 // fewer can neither exclude a node nor repair two
	chosen := slices.Clone(c.Faults)
	if chosen == nil && c.Length >= fullRun && c.Nodes >= minNodes {
		chosen = nemesis.Names()
	}
	return slices.DeleteFunc(append(chosen, c.First), func(kind string) bool { return !nemesis.TestsHealth(kind) })
}

// layoutFaults returns the chosen kinds of faults that change the layout.
func (c Config) layoutFaults() []string {
	chosen := c.Faults
	if chosen == nil {
		chosen = nemesis.Names()
	}
	return slices.DeleteFunc(append(slices.Clone(chosen), c.First), func(kind string) bool { return !nemesis.ChangesLayout(kind) })
}
