package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

const (
	// importKeys make one batch that reaches every shard. Another client overwrites contestedKeys
	// of them, for which it looks every contestPause.
	importKeys, contestedKeys, contestPause = 100, 8, 100 * time.Millisecond
	// inputDelay is how long an import waits for its pairs. It connects meanwhile, so faults that
	// begin in this time meet its writes.
	inputDelay = 1500 * time.Millisecond
	// importCall is the timeout of an import's calls: shorter than an election, so that batches
	// fail with some of their keys applied.
	importCall = 500 * time.Millisecond
	// importTime is the time after which an import is killed.
	importTime = 20 * time.Second
)

// importKinds are the ways to set TTLs, which use different calls. No pair expires during a run.
var importKinds = [...]struct {
	flags []string
	field string
}{{}, {field: `,"ttl":86400`}, {flags: []string{"--ttl", "24h"}}}

// CommandFunc runs the command manykv as a client of the cluster.
type CommandFunc func(ctx context.Context, stdin io.Reader, args ...string) error

// Imports runs `manykv import`, while another client overwrites keys as soon as it has read their
// imported values. An import that sends an applied pair again as a new write undoes that.
type Imports struct {
	Access
	// MustOverlap requires that some keys are overwritten before their import ends. That takes
	// faults which hold up only a part of a batch.
	MustOverlap bool

	command  CommandFunc
	ledger   *Ledger
	complete [len(importKinds)]int // imports that have succeeded
	failed   int
	failure  error // the error of the last failed import
	// overwritten counts the other client's writes, and overlapping those that ended before their
	// import.
	overwritten, overlapping atomic.Int64
}

// getSetter is a bucket.
type getSetter interface {
	Get(ctx context.Context, key string) (value []byte, found bool, err error)
	Set(ctx context.Context, key string, value []byte) error
}

// NewImports returns the task.
func NewImports(access Access, command CommandFunc) *Imports {
	return &Imports{Access: access, command: command, ledger: NewLedger()}
}

// Run makes one import after the other, until running has ended and one of each kind has succeeded.
func (m *Imports) Run(ctx, running context.Context) error {
	return m.each(ctx, 1, func(ctx context.Context, c *caller, _ int) error {
		err := c.connect(ctx, testbed.AnyNode)
		for n := 0; err == nil && (running.Err() == nil || m.vacuous() != nil); n++ {
			timeout := importCall
			if running.Err() != nil {
				timeout = longestCall
			}
			err = errors.Join(m.round(ctx, c.route.Bucket, n, timeout), context.Cause(ctx))
		}
		return err
	})
}

// round makes the n-th import, and contests some of its keys.
func (m *Imports) round(ctx context.Context, b getSetter, n int, timeout time.Duration) error {
	pairs := make([]kv.Pair, importKeys)
	for i := range pairs {
		pairs[i] = kv.Pair{Key: fmt.Sprintf("%d-%d", n, i), Value: []byte("imported")}
	}
	importing, ended := context.WithTimeout(ctx, importTime)
	var seen [importKeys]bool
	var rivals errgroup.Group
	for i := range contestedKeys {
		rivals.Go(func() (err error) {
			wait.For(ctx, inputDelay)
			seen[i], err = m.contest(ctx, importing, b, pairs[i])
			return err
		})
	}
	outcome, err := m.runImport(importing, n, timeout, pairs)
	ended()
	err = errors.Join(err, rivals.Wait())
	for i, p := range pairs {
		if !seen[i] {
			m.ledger.noteAll(outcome, p)
		}
	}
	return err
}

// runImport runs the command for the n-th time, and returns the outcome of its pairs.
func (m *Imports) runImport(ctx context.Context, n int, timeout time.Duration, pairs []kv.Pair) (kv.Outcome, error) {
	kind := n % len(importKinds)
	var lines []byte
	for _, p := range pairs {
		lines = fmt.Appendf(lines, `{"key":%q,"value":%q%s}`+"\n", p.Key, p.Value, importKinds[kind].field)
	}
	args := []string{"import", m.Bucket, "-", "--format", "ndjson", "--timeout", timeout.String()}
	if n%4 == 3 {
		args = append(args, "--through")
	}
	input := delayedReader{bytes.NewReader(lines), time.Now().Add(inputDelay)}
	err := m.command(ctx, input, append(args, importKinds[kind].flags...)...)
	if err == nil {
		m.complete[kind]++
		return kv.OutcomeApplied, nil
	}
	m.failed++
	m.failure = err
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 || ctx.Err() != nil {
		return kv.OutcomeUnknown, nil
	}
	return kv.OutcomeUnknown, err // wrong usage, or a crash
}

// delayedReader blocks until a time.
type delayedReader struct {
	source io.Reader
	until  time.Time
}

func (r delayedReader) Read(p []byte) (int, error) {
	time.Sleep(time.Until(r.until))
	return r.source.Read(p)
}

// contest overwrites a pair once it can be read, and then records both writes. It reads for the
// last time when importing has ended.
func (m *Imports) contest(ctx, importing context.Context, b getSetter, p kv.Pair) (seen bool, err error) {
	for again := true; again && !seen && err == nil; {
		again = wait.For(importing, contestPause)
		err = within(ctx, longestCall, func(ctx context.Context) (err error) {
			_, seen, err = b.Get(ctx, p.Key)
			return unexplained(err)
		})
	}
	if !seen {
		return false, err
	}
	m.ledger.noteAll(kv.OutcomeApplied, p)
	p.Value = []byte("later")
	err = within(ctx, longestCall, func(ctx context.Context) error { return b.Set(ctx, p.Key, p.Value) })
	m.ledger.noteAll(writeOutcomes(err, 1)[0], p)
	if err == nil {
		m.overwritten.Add(1)
		if importing.Err() == nil {
			m.overlapping.Add(1)
		}
	}
	return true, unexplained(err)
}

func (m *Imports) vacuous() error {
	if slices.Contains(m.complete[:], 0) || m.overwritten.Load() == 0 {
		return errors.Join(fmt.Errorf("%w: %v; want imports of each kind, and overwritten keys", errVacuous, m), m.failure)
	}
	return nil
}

// Judge reads every key.
func (m *Imports) Judge(ctx context.Context, route Route) error {
	_, err := m.ledger.Audit(ctx, route.Bucket)
	if err == nil && m.MustOverlap && m.overlapping.Load() == 0 {
		err = fmt.Errorf("%w: no key was overwritten during its import", errVacuous)
	}
	return errors.Join(err, m.vacuous())
}

// Done returns the number of writes that are known to be applied.
func (m *Imports) Done() int { return m.ledger.Acknowledged() }

func (m *Imports) String() string {
	return fmt.Sprintf("import: %d succeeded without TTLs, %d with TTLs in the input and %d with --ttl, %d failed; "+
		"%d keys overwritten, %d of them during their import",
		m.complete[0], m.complete[1], m.complete[2], m.failed, m.overwritten.Load(), m.overlapping.Load())
}
