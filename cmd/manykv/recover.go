package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/cmd/internal/recovery"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

const recoverHelp = `Build a new cluster from the data directories that are left after a majority of the nodes
was lost for good. Acknowledged writes may be missing afterwards: if you can still bring
back the lost nodes or their disks, do that instead.

Pass the data directories of all surviving nodes as DIR. Stop the nodes first. The command
only reads the directories, which may be copies made after the nodes stopped, and checks all
data in them. Without --out, it only shows what it would use: for each shard the most recent
replica, its last log entry, and its last entry known to be committed. WRITTEN is the time of
the last client write up to that entry, or "unknown" if the log has none. A directory is out
of date if a node has refused it, or if another directory knows a later state of its node.

With --out, it asks for confirmation and then writes to a new directory:

  NAME/  NAME.toml    data and configuration of each node
  certs/              a new CA, the certificates and the gossip key
  client.toml         configuration for clients

By default there is one node, which holds everything. Add others with 'manykv node add': the
cluster then creates the missing replicas. If the data does not fit on one machine, repeat
--node: the shards are divided among the nodes.

If the last copy of a shard is damaged, --salvage keeps the pairs that are certainly right, and
says how many are lost. A pair that the damaged part may have overwritten or deleted is left out.

If all nodes die in the same log entry at every start, their messages name its shard and index.
--stop-before SHARD:INDEX rebuilds that shard as it was just before the entry. All later entries
of the shard are left out too, as are those of shards that were split off it later. The command
lists what is left out. It fails if the stores have already applied the entry, unless an older
state and a log lead up to it.

Nodes and clients of the old cluster cannot connect to the new one. Disconnect clients from
the old nodes before you start, and never start the old nodes again.` + exitsHelp

// recovering holds the flags of recover.
type recovering struct {
	out, cluster string
	nodes, stops []string
	yes, salvage bool
	lost         string // the shards whose loss is accepted
}

func recoverCommand(t *terminal.Terminal) *cobra.Command {
	var o recovering
	cmd := &cobra.Command{
		Use:   "recover DIR...",
		Short: "Build a new cluster from what is left of one that lost its majority",
		Long:  recoverHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			target, err := o.target()
			if err != nil {
				return exitcode.Usage(err)
			}
			return recoverCluster(cmd.Context(), t, args, &o, target)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.out, "out", "", "build the new cluster in this `directory`, which must be empty or new")
	f.StringArrayVar(&o.nodes, "node", []string{"n1=127.0.0.1:7400"}, "`NAME=HOST:PORT` of a node of the new cluster; repeatable")
	f.StringVar(&o.cluster, "cluster", "recovered", "name of the new cluster in its certificates")
	f.BoolVar(&o.yes, "yes", false, "do not ask for confirmation")
	f.StringVar(&o.lost, "lost-shards", "", "accept the loss of all data in these shards, such as 3,5; they must be exactly those without a readable replica")
	f.BoolVar(&o.salvage, "salvage", false, "keep the undamaged pairs of shards whose last copy is damaged")
	f.StringArrayVar(&o.stops, "stop-before", nil, "leave out the log entry `SHARD:INDEX` and all later ones of that shard; repeatable")
	f.BoolVar(&t.AsJSON, "json", false, "print the plan as JSON")
	return cmd
}

// target returns the cluster to build; nil without --out.
func (o *recovering) target() (*recovery.Target, error) {
	if o.out == "" {
		return nil, nil
	}
	t := &recovery.Target{Dir: o.out, Cluster: o.cluster}
	for _, text := range o.nodes {
		name, addr, ok := strings.Cut(text, "=")
		if !ok {
			return nil, fmt.Errorf("--node %q, want NAME=HOST:PORT", text)
		}
		addr, err := address.Node(addr)
		if err != nil {
			return nil, fmt.Errorf("--node %s: %w", name, err)
		}
		t.Nodes = append(t.Nodes, recovery.Node{Name: sharding.NodeID(name), Addr: addr})
	}
	return t, t.Validate()
}

func recoverCluster(ctx context.Context, t *terminal.Terminal, dirs []string, o *recovering, target *recovery.Target) (err error) {
	stops, err := parseStops(o.stops)
	if err != nil {
		return exitcode.Usage(err)
	}
	if target != nil {
		if !o.yes && !t.CanAsk {
			return exitcode.Usagef("without a terminal to confirm on, --yes is required")
		}
		if err := target.CheckEmpty(); err != nil {
			return err
		}
	}
	var checked recovery.Progress
	stop := t.Progress(func() string {
		return fmt.Sprintf("checked %d shards, %.1f MB", checked.Shards.Load(), float64(checked.Bytes.Load())/1e6)
	})
	plan, err := recovery.Examine(ctx, dirs, recovery.Options{StopBefore: stops, Salvage: o.salvage}, &checked)
	stop()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, plan.Close()) }()
	if !t.AsJSON {
		printPlan(t.Out, plan)
	} else if err := t.Out.JSON(plan); err != nil {
		return err
	}
	if target == nil {
		t.Err.Printf("nothing was written: --out DIR builds the new cluster\n")
		return nil
	}
	if err := agree(ctx, t, plan, o); err != nil {
		return err
	}
	var copied recovery.Progress
	stop = t.ProgressBar(func() (done, total int64, text string) {
		done, total = copied.Shards.Load(), int64(len(plan.Shards)-len(plan.Lost()))
		return done, total, fmt.Sprintf("copied %d of %d shards, %.1f MB", done, total, float64(copied.Bytes.Load())/1e6)
	})
	err = plan.Build(ctx, *target, &copied)
	stop()
	if err != nil {
		return exitcode.Hint(fmt.Errorf("the new cluster is incomplete: %w", err), fmt.Sprintf("delete %s before you try again", target.Dir))
	}
	t.Err.Printf("%sThe new cluster is in %s. Start it and check its state:\n", salvaged(plan, true)+leftOut(plan), target.Dir)
	for _, n := range target.Nodes {
		t.Err.Printf("  %s server --config %s\n", t.Err.Command(), filepath.Join(target.Dir, string(n.Name)+".toml"))
	}
	t.Err.Printf("  %s status --config %s\n", t.Err.Command(), filepath.Join(target.Dir, clientFile))
	return nil
}

// agree asks for confirmation of the plan, and first of the loss of shards without a readable replica.
func agree(ctx context.Context, t *terminal.Terminal, plan *recovery.Plan, o *recovering) error {
	var numbers []string
	for _, s := range plan.Lost() {
		numbers = append(numbers, strconv.Itoa(int(s)))
	}
	lost := strings.Join(numbers, ",")
	switch {
	case o.lost == lost:
	case o.lost != "":
		return exitcode.Usagef("--lost-shards %s, but the shards without a readable replica are: %s", o.lost, cmp.Or(lost, "none"))
	case o.yes && salvageAdvice(plan) != "":
		return exitcode.Usagef("shards have no readable replica in these directories: %s. %s Or accept the loss of all their data with --lost-shards %s",
			lost, salvageAdvice(plan), lost)
	case o.yes:
		return exitcode.Usagef("shards have no readable replica in these directories: %s. If there are no others, accept the loss with --lost-shards %s", lost, lost)
	default:
		if err := t.Confirm(ctx, fmt.Sprintf("All data of these shards is lost: %s.", lost), lost); err != nil {
			return err
		}
	}
	if o.yes {
		return nil
	}
	return t.Confirm(ctx, "This builds a new cluster from the replicas above. What they do not have is lost.", "recover")
}

// printPlan prints what is left of each shard, and what may be missing.
func printPlan(out *terminal.Output, plan *recovery.Plan) {
	out.Printf("cluster %s\n\n", plan.Cluster)
	rows := [][]string{{"DIRECTORY", "NODE", "PROBLEM"}}
	for _, d := range plan.Directories {
		node, _, _ := strings.Cut(d.Server, "@")
		problem := cmp.Or(d.Problem, "-")
		if d.Newer != "" {
			problem = strings.TrimSuffix("an older copy than "+d.Newer+"; "+d.Problem, "; ")
		}
		rows = append(rows, []string{d.Path, cmp.Or(node, "-"), problem})
	}
	out.Table(false, rows)
	out.Printf("\n")
	rows = [][]string{{"SHARD", "KEYS", "INTACT REPLICAS", "LAST ENTRY", "WRITTEN", "COMMITTED", "WRITTEN", "FROM"}}
	for i := range plan.Shards {
		s := &plan.Shards[i]
		row := []string{strconv.Itoa(int(s.Shard)), fmt.Sprintf("%.1f%%", 100*s.Keys), "none", "-", "-", "-", "-", "-"}
		if s.Shard == sharding.Meta {
			row[1] = "-"
		}
		if s.Unreadable > 0 {
			row[2] = "unreadable"
		}
		if s.From != "" {
			row[2] = fmt.Sprintf("%d of %s", s.Intact, cmp.Or(strings.TrimPrefix(strconv.Itoa(s.Replicas), "0"), "unknown"))
			row[3], row[4] = strconv.FormatUint(s.Last.Index, 10), written(s.Last)
			row[7] = s.From
			if s.Committed.Index > 0 {
				row[5], row[6] = strconv.FormatUint(s.Committed.Index, 10), written(s.Committed)
			}
		}
		rows = append(rows, row)
	}
	out.Table(false, rows)
	out.Printf("\n%s%s", lastWrite(plan), missing(plan))
}

// lastWrite says how recent the data is.
func lastWrite(plan *recovery.Plan) string {
	last := slices.MaxFunc(plan.Shards, func(a, b recovery.Shard) int { return a.Last.Written.Compare(b.Last.Written) }).Last
	if last.Written.IsZero() {
		return "The logs contain no client write, so the age of the data is unknown.\n"
	}
	return fmt.Sprintf("The last client write in the logs is from %s.\n", last.Written.Local().Format(time.DateTime+" MST"))
}

func written(e recovery.Entry) string {
	if e.Written.IsZero() {
		return "unknown"
	}
	return e.Written.Local().Format(time.DateTime)
}

// missing explains which writes the new cluster may lack, and which it may have although they were never acknowledged.
func missing(plan *recovery.Plan) string {
	var complete, partial, lost []string
	for i := range plan.Shards {
		s := &plan.Shards[i]
		number := strconv.Itoa(int(s.Shard))
		switch {
		case s.From == "":
			lost = append(lost, number)
		case s.StopBefore > 0: // leftOut describes it
		case s.Salvaged != nil: // so does salvaged
		case s.Complete:
			complete = append(complete, number)
		default:
			partial = append(partial, number)
		}
	}
	var text strings.Builder
	if old := plan.OutOfDate(); len(old) > 0 {
		fmt.Fprintf(&text, `OUT OF DATE: %s.
The other directories may be old copies, too: nothing can expose the most recent copy. All writes
after the copies were made are then missing. If nodes have run on the copies, WRITTEN may be the
time of a write after that gap. Leave out these directories only if the others are the nodes' own.
`, strings.Join(old, ", "))
	}
	if len(complete) > 0 {
		fmt.Fprintf(&text, `A majority of the replicas is left for %s.
If these are the nodes' own directories, or copies made after the nodes stopped, they have all
acknowledged writes of these shards. Older copies, such as volume snapshots, can look the same,
but lack all later writes.
`, shards(complete))
	}
	damaged := slices.ContainsFunc(plan.Directories, func(d recovery.Directory) bool { return d.Problem != "" })
	if len(complete) == len(plan.Shards) && !damaged { // a node cannot use what other directories add
		text.WriteString(`With the nodes' own directories, you do not need a new cluster: start these nodes again, and replace
the others. NEVER start nodes with older copies: acknowledged writes would be lost on all nodes.
If the nodes die in a log entry at every start, see --stop-before.
`)
	}
	if len(partial) > 0 {
		fmt.Fprintf(&text, `All writes up to the last entry are left in %s.
Writes acknowledged later may be missing, because only lost or damaged files had them.
COMMITTED is the last entry that a node flushed or that a majority is known to hold. Later
entries were probably acknowledged, too, and are kept.
`, shards(partial))
	}
	advice := salvageAdvice(plan)
	if len(lost) > 0 && advice != "" {
		fmt.Fprintf(&text, "NO intact replica of %s is left. These keys will be missing in the new cluster.\n", shards(lost))
	} else if len(lost) > 0 {
		fmt.Fprintf(&text, "NO data of %s can be read. These keys will be missing in the new cluster.\n", shards(lost))
	}
	if advice != "" {
		text.WriteString(advice + "\n")
	}
	if plan.Shards[sharding.Meta].From == "" {
		text.WriteString(`Shard 0 stored the names of the buckets, and the users. Buckets that have keys are restored as
recovered-ID, each with its own ID. There are no users: every client certificate has full access.
`)
	}
	return text.String() + salvaged(plan, false) + leftOut(plan)
}

func shards(numbers []string) string {
	if len(numbers) == 1 {
		return "shard " + numbers[0]
	}
	return "shards " + strings.Join(numbers, ", ")
}
