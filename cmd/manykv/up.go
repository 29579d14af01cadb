package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/cmd/internal/local"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/sharding"
)

const upHelp = `Run a cluster on this machine until Ctrl-C, with one process per node and its own
certificates. Everything is kept in one directory:

  client.toml         connection settings for client commands
  certs/              the CA, and a certificate for each node and for the client
  n1.toml n1/ n1.log  a node's configuration, data and log; n1.pid while it runs
  up.toml             the options chosen, reused by the next start

Run the command again to restart the cluster with the same data; --port moves it to
other ports. If a node dies, it is reported but not restarted. The others keep running;
to restart the node, run 'manykv server' with its configuration. Nodes that are already
running are left alone. Closing the terminal also stops the cluster, unless it was
started with nohup. Certificates are renewed automatically, even while the cluster runs.

The nodes share this machine's memory (--memory) and disk, also when 'manykv server'
restarts one. Besides its copies of the data, each keeps a journal of about 512 MiB, and a
reserve file of up to 256 MiB, which it frees when the disk is full.

Settings in the environment, such as MANYKV_LOG_LEVEL=debug, apply to all nodes for this
run. Those that differ between nodes or have a flag here are ignored with a warning.

Clusters that start together never choose the same ports. For a test, use a new directory
and '--port auto --http auto --json'. The line of JSON has the path of client.toml in
"config", and each node's "name", "addr", "url" and "redis" in "nodes". 'manykv fault'
then causes the faults that you name.

--faults tests how your program handles failures. Once the cluster is ready, it causes one
fault after another, with 1 to 3 s between them, and prints each. The kinds take turns:

  kill          a node is killed, and restarted after 1 to 5 s
  pause         a node's process is frozen for 2 to 15 s
  partition     a node is cut off from the others for 2 to 15 s; clients still reach it
  slow          a node's messages to and from the others take 100 ms, for 2 to 5 s
  lost-answer   writes are applied, but their outcome is unknown
  lost-request  writes are not applied, and their outcome is unknown
  shard         a shard is unavailable, so batches are applied in part
  full-disks    writes are refused for lack of space
  disconnect    one write is applied, and then its Redis client loses the connection;
                other clients get an unknown outcome

The last five last 1 to 2 s, and calls fail at once instead of at their deadline. The same
seed, kinds and cluster size give the same schedule. No fault loses an acknowledged write.`

func upCommand(t *cli) *cobra.Command {
	var dir string
	var o local.Options
	var faults faultFlags
	cmd := &cobra.Command{
		Use:   "up",
		Short: "Run a cluster on this machine",
		Long:  upHelp,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if err := checkUp(&o); err != nil {
				return exitcode.Usage(err)
			}
			if o.Faults, err = faults.options(cmd.Flags().Changed); err != nil {
				return exitcode.Usage(err)
			}
			c, err := local.Open(dir, &o, cmd.Flags().Changed)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, c.Close()) }()
			return c.Run(cmd.Context(), t.Terminal)
		},
	}
	f := cmd.Flags()
	f.StringVar(&dir, "dir", local.DefaultDir, "directory of the cluster; created if it does not exist")
	f.IntVar(&o.Nodes, "nodes", 3, "number of nodes of a new cluster")
	f.IntVar(&o.Shards, "shards", 0, "number of shards of a new cluster; 0 means two for each copyset (a set of nodes that hold the same shards); giving fewer than two for each node turns automatic splits off")
	f.Var(portFlag(&o.Port, cluster.DefaultPort), "port", "first port to use, or auto; the nodes take free ports from there on")
	f.Var(portFlag(&o.HTTP, "0"), "http", "TCP port for the first node's console, HTTP API, metrics and health endpoints; the other nodes use the next ports; auto chooses free ones; 0 means not served")
	f.Var(portFlag(&o.Redis, "0"), "redis", "TCP port for Redis clients on the first node, such as 6379; the other nodes use the next ports; auto chooses free ones; 0 means not served")
	f.Var(&config.Flag{Setting: "memory", To: &o.Memory}, "memory", "memory of all nodes together, such as 6GiB; 0 means the container's limit, or else a quarter of the machine")
	f.StringVar(&o.RedisMulti, "redis-multi", "", "what a spread Redis database does with keys in several slots: atomic (default) refuses what cannot be atomic; batch runs it as a batch")
	f.BoolVar(&o.JSON, "json", false, "once the cluster is ready, print only its addresses, as one line of JSON")
	f.BoolVar(&faults.on, "faults", false, "cause faults on a schedule, to test your program")
	f.StringSliceVar(&faults.Kinds, "fault-kinds", nil, "the `kinds` of faults, such as kill,lost-answer; default: all")
	f.Uint64Var(&faults.Seed, "fault-seed", 0, "the `number` that determines the schedule of faults; default: random")
	return cmd
}

// portFlag returns a flag for a port or "auto", and sets its variable to the default.
func portFlag(port *int, usual string) *parsed {
	set := parseTo(port, func(text string) (int, error) {
		if text == "auto" {
			return local.AnyPort, nil
		}
		n, err := strconv.ParseInt(text, 0, 32)
		if err != nil {
			return 0, errors.New("want a whole number, or auto")
		}
		return int(n), nil
	})
	if err := set(usual); err != nil {
		panic(err) // a constant
	}
	return &parsed{kind: "port", usual: usual, set: set}
}

// faultFlags are --faults and its options.
type faultFlags struct {
	on bool
	local.Faults
}

// options checks the flags. It returns nil without --faults.
func (f *faultFlags) options(given func(flag string) bool) (*local.Faults, error) {
	if !f.on {
		if given("fault-kinds") || given("fault-seed") {
			return nil, errors.New("--fault-kinds and --fault-seed need --faults")
		}
		return nil, nil
	}
	if !given("fault-seed") {
		f.Seed = rand.Uint64N(1_000_000) // short enough to type
	}
	return &f.Faults, f.Check()
}

// checkUp returns an error about the first invalid option.
func checkUp(o *local.Options) error {
	firstPort := func(flag string, port int) error {
		if last := address.LastPort - o.Nodes + 1; port != local.AnyPort && (port < 0 || port > last) {
			return fmt.Errorf("--%s %d with %s, want 1 to %d, or 0 for none", flag, port, terminal.Count(o.Nodes, "node", "nodes"), last)
		}
		return nil
	}
	var portErr error
	if o.Port != local.AnyPort {
		portErr = inRange("port", o.Port, 1, address.LastPort)
	}
	return cmp.Or(
		inRange("nodes", o.Nodes, 1, local.MaxNodes),
		inRange("shards", o.Shards, 0, sharding.MaxLanes),
		portErr,
		firstPort("http", o.HTTP),
		firstPort("redis", o.Redis),
		server.CheckRedisMulti(o.RedisMulti),
	)
}
