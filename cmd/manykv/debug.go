package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cmd/internal/exitcode"
	"github.com/manykv/manykv/internal/failpoint"
	"github.com/manykv/manykv/internal/wait"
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

  manykv debug log --data-dir .manykv/n1 --shard 3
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

--online reads all data of every node once, one shard at a time. While a shard is being
written to, its replicas are at different indexes and cannot be compared; the command
retries a few times. 'manykv check' includes this comparison, and also verifies the disks.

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

// hasher returns the hash of a replica's state.
type hasher interface {
	Hash(ctx context.Context, node sharding.NodeID, shard sharding.Shard) (index, term, hash, rows uint64, err error)
}

// replicaHash is the hash of a replica's state, or why it is unknown.
type replicaHash struct {
	Node sharding.NodeID `json:"node"`
	cluster.ShardHash
	Error string `json:"error,omitempty"`

	err error // the same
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

// compareTries limits the attempts to find the replicas of a shard at the same index,
// which may never happen under constant writes.
// A check makes fewer, because it is meant for busy clusters, and each attempt reads the shard.
const compareTries, checkTries = 5, 2

// comparePause is long enough for the followers of an idle shard to learn the latest commit
// index: the leader sends it within 0.5 s, plus up to 0.1 s of latency.
const comparePause = 700 * time.Millisecond

// compareShard returns the hashes of a shard's replicas, and an error if they differ or
// cannot be compared.
func compareShard(ctx context.Context, c hasher, g *sharding.Group, timeout time.Duration, tries int) (hashes []replicaHash, doubt error) {
	for range tries {
		hashes = hashesOf(ctx, c, g, timeout)
		doubt = judge(hashes)
		if doubt == nil || errors.Is(doubt, errDiffer) || errors.Is(doubt, kv.ErrAccessDenied) {
			break
		}
		if !wait.For(ctx, comparePause) {
			return hashes, context.Cause(ctx)
		}
	}
	return hashes, doubt
}

func hashesOf(ctx context.Context, c hasher, g *sharding.Group, timeout time.Duration) []replicaHash {
	hashes := make([]replicaHash, len(g.Replicas))
	for i, node := range g.Replicas {
		h := &hashes[i]
		h.Node, h.Shard = node, g.Shard
		calling, cancel := context.WithTimeout(ctx, timeout)
		index, term, hash, rows, err := c.Hash(calling, node, g.Shard)
		cancel()
		if err != nil {
			h.Error, h.err = err.Error(), err
			continue
		}
		h.Index = index
		h.Term = term
		h.Hash = fmt.Sprintf("%016x", hash)
		h.Rows = rows
	}
	return hashes
}

var (
	errDiffer       = errors.New("the replicas differ")
	errIncomparable = errors.New("they cannot be compared")
)

// judge compares the states of replicas: it returns errDiffer if they differ, errIncomparable if
// they are at different entries, and another error if one has not answered.
func judge(hashes []replicaHash) error {
	answered := slices.DeleteFunc(slices.Clone(hashes), func(h replicaHash) bool { return h.Error != "" })
	slices.SortFunc(answered, func(a, b replicaHash) int { return cmp.Compare(a.Index, b.Index) })
	for i := 1; i < len(answered); i++ {
		a, b := &answered[i-1], &answered[i]
		if a.Index == b.Index && a.ShardHash != b.ShardHash {
			return fmt.Errorf("shard %d at entry %d: %w: %s has %s (%d rows, term %d), %s has %s (%d rows, term %d)",
				a.Shard, a.Index, errDiffer, a.Node, a.Hash, a.Rows, a.Term, b.Node, b.Hash, b.Rows, b.Term)
		}
	}
	for _, h := range hashes {
		if h.err != nil {
			return fmt.Errorf("shard %d: no hash from %s: %w", h.Shard, h.Node, h.err)
		}
	}
	for _, h := range hashes {
		if h.Index != hashes[0].Index {
			return fmt.Errorf("shard %d: %s is at entry %d, %s at %d: %w",
				h.Shard, h.Node, h.Index, hashes[0].Node, hashes[0].Index, errIncomparable)
		}
	}
	return nil
}
