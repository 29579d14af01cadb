//go:build linux

package catchup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/manykv/manykv/jepsen/testbed"
)

// mb is a megabyte, the unit of all sizes and rates.
const mb = 1_000_000

// Config has the programs and sizes of all scenarios. Each scenario uses only some of the fields.
type Config struct {
	// Program is the one to measure. The scenario distance compares it with Baseline.
	Program, Baseline testbed.Program
	// Dir is a folder for certificates, data and logs.
	Dir string
	// Progress receives a line for each step.
	Progress io.Writer
	// Timeout limits each wait.
	Timeout time.Duration
	// JournalMiB is the nodes' journal_bytes; 0: their default.
	JournalMiB int

	// DataMB is the size of the data in the scenario restart, and MissedMB how much of it changes while a node is away.
	DataMB, MissedMB int
	// ShardMB is the size of a shard that is sent as a snapshot, and LinkMB the bandwidth of its link per second.
	ShardMB, LinkMB int
	// Backlog and Entries are the numbers of small entries that a follower lacks in the scenarios backlog and distance.
	Backlog, Entries int
	// Pairs is the number of small pairs in the scenario maintenance, and WriteMB how much it writes per second
	// in large ones.
	Pairs, WriteMB int
	// Away is how long a node is down for maintenance.
	Away time.Duration
}

// Check returns an error if a size is out of range.
func (c Config) Check() error {
	switch {
	case min(c.MissedMB, c.LinkMB, c.Backlog, c.Entries, c.WriteMB) < 1 || min(c.Timeout, c.Away) <= 0 || c.JournalMiB < 0:
		return errors.New("sizes and times must be more than 0")
	case c.MissedMB > c.DataMB:
		return fmt.Errorf("a node cannot miss %d MB of %d MB", c.MissedMB, c.DataMB)
	case c.ShardMB*mb < callers*large.blockBytes():
		return fmt.Errorf("a shard of %d MB is too small for %d callers", c.ShardMB, callers)
	case c.Pairs < callers*small.blockKeys:
		return fmt.Errorf("%d pairs, want at least %d", c.Pairs, callers*small.blockKeys)
	}
	return nil
}

// Scenario is one measurement. After an error, Run returns the rows that it has measured so far.
type Scenario struct {
	Name string
	Run  func(context.Context, Config) ([]Row, error)
}

// Scenarios are all scenarios.
var Scenarios = []Scenario{
	{"restart", restart}, {"transfer", transfer}, {"handover", handover}, {"backlog", backlog}, {"distance", distance},
	{"maintenance", maintenance},
}

// Row is a row of the table of results.
type Row struct {
	What, Figure string
	Target       string // "" for a figure without one
	Missed       bool   // whether the figure misses its target
}

// String formats the row in Markdown.
func (r Row) String() string {
	if r.Missed {
		r.Target += ": **missed**"
	}
	return fmt.Sprintf("| %s | %s | %s |", r.What, r.Figure, r.Target)
}

// atMost returns a row for a figure with an upper limit. NaN misses it.
func atMost(what, format string, figure, limit float64) Row {
	met := figure <= limit
	return Row{What: what, Figure: fmt.Sprintf(format, figure), Target: "≤ " + fmt.Sprintf(format, limit), Missed: !met}
}

// detail returns a row without a target.
func detail(what, format string, args ...any) Row {
	return Row{What: what, Figure: fmt.Sprintf(format, args...)}
}

// throughput describes bytes that have arrived in some time.
func throughput(bytes float64, took time.Duration) string {
	return fmt.Sprintf("%.0f MB in %.1f s, %.1f MB/s", bytes/mb, took.Seconds(), bytes/mb/took.Seconds())
}
