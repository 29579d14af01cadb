package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/bytesize"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/internal/wait"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

const checkHelp = `Check the data of all nodes for damage. Each node reads its journal and its tables from the
disk, verifies their checksums, and repairs what it can. Nodes do this slowly by themselves
every three days; on request, they read as fast as their clients' latency allows.
Checks do not cover the votes, the store's manifest or the journal's list of segments, which
a node verifies when it starts. They bypass the page cache only on Linux.

The checks continue if you interrupt the command or a node restarts. Run the command again
to wait for them, or use --status to see their progress and the last results.

If no node has found damage, the command then compares the replicas of each shard, which
reads all data again. Writes may continue. A shard cannot be compared if a replica lags far
behind.

Exit codes: 0 no damage found; 1 damage found, even if it has been repaired, or replicas
differ, or a node could not be checked or a shard compared; 2 usage error.`

const (
	// checkPoll is how often the command asks for the nodes' progress.
	checkPoll = 500 * time.Millisecond
	// hashTimeout is enough for a slow disk to read a large shard.
	hashTimeout = time.Hour
)

// checkedCluster is the part of a client that checks need.
type checkedCluster interface {
	hasher
	Nodes(ctx context.Context) (*sharding.Map, error)
	Status(ctx context.Context) ([]client.Status, error)
	StartCheck(ctx context.Context, node sharding.NodeID) (uint64, error)
}

// checkReport is the output of the check command.
type checkReport struct {
	Nodes []nodeCheck      `json:"nodes"`
	Equal []sharding.Shard `json:"equal_shards,omitempty"` // shards whose replicas have the same hash
	Busy  []sharding.Shard `json:"busy_shards,omitempty"`  // shards whose replicas were never at the same index
}

// nodeCheck is what is known of a node's checks.
type nodeCheck struct {
	Node sharding.NodeID `json:"node"`
	coordinator.CheckStatus
	Problem string `json:"problem,omitempty"` // the damage, or why the node was not checked

	awaited  uint64    // the number of the check that has yet to end, or 0
	answered time.Time // when the node last answered
}

func checkCommand(t *cli) *cobra.Command {
	var onlyStatus bool
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check the data of all nodes for damage",
		Long:  checkHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return t.connect(cmd.Context(), func(c *client.Client) error { return checkData(cmd.Context(), t, c, onlyStatus) })
		},
	}
	cmd.Flags().BoolVar(&onlyStatus, "status", false, "only show the progress and the last results")
	cmd.Flags().BoolVar(&t.AsJSON, "json", false, "print one JSON object")
	return t.connects(cmd)
}

func checkData(ctx context.Context, t *cli, c checkedCluster, onlyStatus bool) error {
	all, err := c.Status(ctx)
	if err != nil {
		return err
	}
	r := checkReport{Nodes: make([]nodeCheck, len(all))}
	for i, s := range all {
		r.Nodes[i].update(s)
	}
	if !onlyStatus {
		if err := r.start(ctx, c); err != nil {
			return err
		}
		if err := r.await(ctx, t, c); err != nil {
			return err
		}
	}
	err = r.problems()
	if err == nil && !onlyStatus {
		err = r.compare(ctx, t, c)
	}
	if len(r.Busy) > 0 {
		err = errors.Join(err, exitcode.Hint(fmt.Errorf("shards %v were not compared, because their replicas were at different entries", r.Busy),
			"check again once 'manykv status --wait 10m' succeeds"))
	}
	return errors.Join(err, r.print(t))
}

// update takes a node's checks from its status.
func (n *nodeCheck) update(s client.Status) {
	n.Node = s.Node
	if s.Status == nil {
		n.Problem = fmt.Sprintf("no answer: %v", s.Err)
		return
	}
	n.CheckStatus, n.answered = s.Status.Check, time.Now()
	n.Problem = cmp.Or(n.Running.Error, n.Last.Error, n.Running.Damage, n.Last.Damage)
	for _, replica := range s.Status.Shards {
		if n.Problem == "" && replica.Damage != nil {
			n.Problem = fmt.Sprintf("shard %d is not repaired yet: %s", replica.Shard, replica.Damage.Cause)
		}
	}
}

// start starts the checks. A node that cannot be reached does not keep the others from theirs.
func (r *checkReport) start(ctx context.Context, c checkedCluster) error {
	errs := make([]error, len(r.Nodes))
	wait.Each(slices.All(r.Nodes), func(i int, n nodeCheck) { r.Nodes[i].awaited, errs[i] = c.StartCheck(ctx, n.Node) })
	for i, err := range errs {
		if errors.Is(err, kv.ErrAccessDenied) {
			return err
		}
		if err != nil {
			r.Nodes[i].Problem = err.Error()
		}
		r.Nodes[i].answered = time.Now()
	}
	return nil
}

// await shows the progress until each node has ended its check or has been silent for too long.
func (r *checkReport) await(ctx context.Context, t *cli, c checkedCluster) error {
	var progress atomic.Pointer[coordinator.Check]
	progress.Store(new(coordinator.Check))
	defer t.ProgressBar(func() (done, total int64, text string) {
		sum := progress.Load()
		return sum.Bytes, sum.Total, "checked " + checkProgress(sum)
	})()
	for slices.ContainsFunc(r.Nodes, func(n nodeCheck) bool { return n.awaited != 0 }) {
		if !wait.For(ctx, checkPoll) {
			return exitcode.Hint(context.Cause(ctx), "the nodes continue: 'manykv check --status' shows their progress")
		}
		all, err := c.Status(ctx)
		if err != nil {
			return err
		}
		var sum coordinator.Check
		for i := range r.Nodes {
			n := &r.Nodes[i]
			if n.awaited != 0 {
				n.trackProgress(all, t.conn.timeout)
			}
			newest := cmp.Or(n.Running, n.Last)
			sum.Bytes += newest.Bytes
			sum.Total += newest.Total
		}
		progress.Store(&sum)
	}
	return nil
}

// trackProgress records the progress of a node whose check is awaited.
func (n *nodeCheck) trackProgress(all []client.Status, timeout time.Duration) {
	i := slices.IndexFunc(all, func(s client.Status) bool { return s.Node == n.Node })
	if i < 0 {
		n.awaited, n.Problem = 0, "it has left the cluster"
		return
	}
	n.update(all[i])
	switch {
	case all[i].Status == nil:
		if time.Since(n.answered) > timeout {
			n.awaited = 0
		}
	case n.Last.Number >= n.awaited:
		n.awaited = 0
	case !n.Running.Requested:
		n.awaited, n.Problem = 0, "it restarted before it could save the request: check again"
	}
}

func (r *checkReport) problems() (err error) {
	for i := range r.Nodes {
		if n := &r.Nodes[i]; n.Problem != "" {
			err = errors.Join(err, fmt.Errorf("%s: %s", n.Node, n.Problem))
		}
	}
	if err != nil {
		return exitcode.Hint(err, "'manykv status' shows which nodes are down and which replicas are being repaired")
	}
	return nil
}

// compare compares the replicas of all shards.
func (r *checkReport) compare(ctx context.Context, t *cli, c checkedCluster) error {
	var all comparison
	stop := t.ProgressBar(func() (done, total int64, text string) {
		done, total = all.done.Load(), all.total.Load()
		return done, total, fmt.Sprintf("compared %d of %d shards", done, total)
	})
	err := all.run(ctx, c)
	stop()
	for _, shard := range slices.Sorted(maps.Keys(all.doubts)) {
		switch doubt := all.doubts[shard]; {
		case doubt == nil:
			r.Equal = append(r.Equal, shard)
		case errors.Is(doubt, errIncomparable):
			r.Busy = append(r.Busy, shard)
		default:
			err = errors.Join(err, doubt)
		}
	}
	return err
}

func (r *checkReport) print(t *cli) error {
	if t.AsJSON {
		return t.Out.JSON(r)
	}
	rows := [][]string{{"NODE", "RESULT", "LAST CHECK", "READ", "IN PROGRESS"}}
	for i := range r.Nodes {
		n := &r.Nodes[i]
		row := []string{string(n.Node), n.result(), "-", "-", "-"}
		if n.Last.Number != 0 {
			row[2], row[3] = n.Last.Ended.UTC().Format(time.DateTime)+" UTC", bytesize.Rough(n.Last.Bytes)
		}
		if n.Running.Number != 0 {
			row[4] = checkProgress(&n.Running)
		}
		rows = append(rows, row)
	}
	t.Out.Table(false, rows)
	if len(r.Equal) > 0 {
		t.Out.Printf("\nThe replicas of %s are equal.\n", terminal.Count(len(r.Equal), "shard", "shards"))
	}
	return nil
}

func (n *nodeCheck) result() string {
	switch {
	case n.Running.Damaged+n.Last.Damaged > 0:
		return "damage found"
	case n.Problem != "":
		return "failed"
	case n.Last.Number == 0:
		return "not checked yet"
	}
	return "no damage found"
}

func checkProgress(c *coordinator.Check) string {
	return bytesize.Rough(c.Bytes) + " of " + bytesize.Rough(c.Total)
}
