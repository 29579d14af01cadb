package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testhook/failpoint"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

func debugCommand(t *cli) *cobra.Command {
	return parentCommand("debug", "Inspect a node's log and state", debugLogCommand(t), debugHashCommand(t), debugPointsCommand(t))
}

// debugPointsCommand is a hidden command for fault tests.
func debugPointsCommand(t *cli) *cobra.Command {
	return &cobra.Command{
		Use:    "points",
		Short:  "List the crash points of a fault-test build",
		Hidden: true,
		RunE: func(*cobra.Command, []string) error {
			if !failpoint.Enabled {
				return errors.New("this build has no crash points: it was built without the tag crashpoints")
			}
			for _, name := range failpoint.Names {
				t.Out.Printf("%s\n", name)
			}
			return nil
		},
	}
}

const debugLogHelp = `Print the log entries of a stopped node, as one line of JSON per entry, grouped by shard:

  manykv debug log --data-dir .manykv/n1 --shard 2
  manykv debug log --data-dir .manykv/n1 --from 100 --to 200 --values --all

Each line has the fields shard, generation, index, term, kind (set, delete, increment, …,
or raft:… for Raft's own entries), the size of the command in bytes, and committed. It
also has the decoded command: its origin (client, call, entry), the bucket's number and
the keys, with each value's length, xxhash64 and first 16 bytes in hex. Writes proposed
together share one entry and therefore one index. Each has its own line, where command is
its position in the entry and commands is their number.

Without --all, only entries known to be committed are printed: those that the state machine
had applied when the node last flushed to disk. Older entries are gone once the log has been
truncated after a snapshot.

The command only reads the directory. It fails while a node is using it.

Exit codes: 0 success; 1 failure; 2 usage error.`

// shardFlag is the optional flag that selects a shard.
type shardFlag struct{ number int }

func (s *shardFlag) add(cmd *cobra.Command) {
	cmd.Flags().IntVar(&s.number, "shard", 0, "only this shard; 0 is the meta group (default: all)")
}

// only returns the selected shard; nil if none was.
func (s *shardFlag) only(cmd *cobra.Command) (*sharding.Shard, error) {
	if !cmd.Flags().Changed("shard") {
		return nil, nil
	}
	return new(sharding.Shard(s.number)), inRange("shard", s.number, 0, sharding.ShardLimit)
}

func debugLogCommand(t *cli) *cobra.Command {
	var o cluster.DumpOptions
	var shard shardFlag
	var dir string
	cmd := &cobra.Command{
		Use:   "log",
		Short: "Print the log of a stopped node",
		Long:  debugLogHelp,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			switch {
			case dir == "":
				return exitcode.Usagef("--data-dir is missing")
			case o.To != 0 && o.To < o.From:
				return exitcode.Usagef("--from %d --to %d, want no less than --from", o.From, o.To)
			case o.LogStore != "" && o.LogStore != "wal" && o.LogStore != "boltdb":
				return exitcode.Usagef("--log-store %q, want wal or boltdb", o.LogStore)
			}
			if o.Shard, err = shard.only(cmd); err != nil {
				return err
			}
			left, err := cluster.DumpLog(dir, o, t.Out)
			if left > 0 {
				t.Err.Printf("%d entries omitted: they are not known to be committed, because the node stopped before flushing them. Use --all to print them\n", left)
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "data-dir", "", "data directory of the node")
	shard.add(cmd)
	f.Uint64Var(&o.From, "from", 0, "first index")
	f.Uint64Var(&o.To, "to", 0, "last index; 0 means the end of the log")
	f.BoolVar(&o.All, "all", false, "also print entries that are not known to be committed")
	f.BoolVar(&o.Values, "values", false, "print whole values, in base64")
	f.StringVar(&o.LogStore, "log-store", "", "storage engine of the Raft log: wal or boltdb (default: the one in the directory)")
	return cmd
}

const debugHashHelp = `Print a hash of each shard's state, to compare replicas. Replicas that have applied the
log up to the same index must have the same hash.

  manykv debug hash --data-dir .manykv/n1    a stopped node
  manykv debug hash --online                 all nodes of a running cluster, compared

--online reads all data of every node once, one shard at a time. The replicas of a shard
hash their state at the same index, even under writes. If one lags far behind,
that may fail. 'manykv check' includes this comparison, and also verifies
the disks.

Exit codes: 0 success; 1 failure, or replicas differ or, with --online, could not be
compared; 2 usage error.`

func debugHashCommand(t *cli) *cobra.Command {
	var shard shardFlag
	var dir string
	var online bool
	cmd := &cobra.Command{
		Use:   "hash",
		Short: "Print the hashes of shards, or compare them across all nodes",
		Long:  debugHashHelp,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if online == (dir != "") {
				return exitcode.Usagef("want either --data-dir or --online")
			}
			only, err := shard.only(cmd)
			if err != nil {
				return err
			}
			if online {
				return t.connect(cmd.Context(), func(c *client.Client) error { return compareReplicas(cmd.Context(), t, c, only) })
			}
			hashes, err := cluster.HashStore(cmd.Context(), dir, only)
			if err != nil {
				return err
			}
			rows := [][]string{{"SHARD", "INDEX", "TERM", "HASH", "ROWS"}}
			for i := range hashes {
				rows = append(rows, hashRow(&hashes[i]))
			}
			return t.ResultTable(hashes, rows)
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "data-dir", "", "data directory of a stopped node")
	f.BoolVar(&online, "online", false, "compare the hashes of all nodes of the cluster")
	f.BoolVar(&t.AsJSON, "json", false, "print one JSON array")
	shard.add(cmd)
	return t.connects(cmd)
}

func hashRow(h *cluster.ShardHash) []string {
	return []string{fmt.Sprint(h.Shard), strconv.FormatUint(h.Index, 10), strconv.FormatUint(h.Term, 10), h.Hash, strconv.FormatUint(h.Rows, 10)}
}

// compareReplicas prints and compares the hashes of all replicas, or those of one shard.
func compareReplicas(ctx context.Context, t *cli, c *client.Client, only *sharding.Shard) error {
	m, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	var all []replicaHash
	var doubts []error
	for shard := range sharding.Shard(len(m.Groups) + 1) {
		if only != nil && *only != shard {
			continue
		}
		hashes, doubt := compareShard(ctx, c, m.Group(shard), t.conn.timeout, compareTries)
		if errors.Is(doubt, kv.ErrAccessDenied) {
			return doubt
		}
		all = append(all, hashes...)
		doubts = append(doubts, doubt)
	}
	if only != nil && len(all) == 0 {
		return fmt.Errorf("there is no shard %d, want 0 to %d", *only, len(m.Groups))
	}
	return errors.Join(append(doubts, t.ResultTable(all, replicaRows(all)))...)
}

func replicaRows(all []replicaHash) [][]string {
	rows := [][]string{{"SHARD", "NODE", "INDEX", "TERM", "HASH", "ROWS"}}
	for i := range all {
		row := hashRow(&all[i].ShardHash)
		if all[i].Error != "" {
			row = []string{row[0], "-", "-", all[i].Error, "-"}
		}
		rows = append(rows, slices.Insert(row, 1, string(all[i].Node)))
	}
	return rows
}
