package local

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/config"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/textfile"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

const (
	// PlanFile is the name of a file in the directory of every complete cluster.
	PlanFile = "up.toml"
	// DefaultDir is the default directory of a cluster.
	DefaultDir = ".manykv"
	// ClientFile is the configuration file for clients.
	ClientFile = "client.toml"
	// MaxNodes is more than is useful on a single machine.
	MaxNodes = 16
	// AnyPort, as a port of Options, lets the cluster choose free ones.
	AnyPort = math.MinInt

	certsDir   = "certs"
	loopback   = "127.0.0.1" // not reachable from other machines
	clientName = "client"    // name of the client's certificate
)

// Options of a new cluster.
type Options struct {
	Nodes  int
	Shards int // 0 means the default
	Port   int // the first node's port; the others get the next free ones
	HTTP   int // port of the first node's API, metrics and health, the others get the next ones; 0 disables them
	Redis  int // port of the first node for Redis clients, the others get the next ones; 0 disables it
	// RedisMulti is the setting redis_multi; "" leaves it unchanged.
	RedisMulti string
	// Memory is the memory of all nodes together; 0 divides the default of a single node among them.
	Memory int64
	// Faults applies only to this run; nil: none.
	Faults *Faults
	// JSON makes Run print the addresses for a program.
	JSON bool
}

// plan has the options with which a cluster was created, for later starts.
type plan struct {
	Nodes  int   `toml:"nodes"`
	Shards int   `toml:"shards"`
	Ports  []int `toml:"ports"` // one for each node
	HTTP   int   `toml:"http"`  // the first node's HTTP port; 0 if disabled
	Redis  int   `toml:"redis"` // the first node's Redis port; 0 if disabled

	RedisMulti string `toml:"redis_multi,omitempty"`
	Memory     int64  `toml:"memory,omitempty"` // memory of all nodes together; 0 for the default
}

func nodeName(i int) string { return "n" + strconv.Itoa(i+1) }

func (pl *plan) addr(i int) string { return net.JoinHostPort(loopback, strconv.Itoa(pl.Ports[i])) }

func (pl *plan) addrs() []string {
	out := make([]string, pl.Nodes)
	for i := range out {
		out[i] = pl.addr(i)
	}
	return out
}

// loadPlan returns the plan of an existing cluster, or nil if there is none.
func loadPlan(dir string) (*plan, error) {
	file := filepath.Join(dir, PlanFile)
	b, err := textfile.Read(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var pl plan
	if err := config.Decode(file, b, &pl); err != nil {
		return nil, err
	}
	if pl.Nodes < 1 || pl.Nodes > MaxNodes || len(pl.Ports) != pl.Nodes {
		return nil, fmt.Errorf("%s: nodes = %d and %d ports, want 1 to %d nodes and a port for each", file, pl.Nodes, len(pl.Ports), MaxNodes)
	}
	return &pl, nil
}

// checkSame returns an error if the options set by the user do not match the plan.
func (pl *plan) checkSame(dir string, o *Options, given func(option string) bool) error {
	const differs = "--%s %d, but the cluster in %s was made with %v%s; --dir names another directory"
	if given("nodes") && o.Nodes != pl.Nodes {
		return exitcode.Usagef(differs, "nodes", o.Nodes, dir, pl.Nodes, "; 'manykv node add' and 'manykv node remove' change that")
	}
	if given("shards") && o.Shards != pl.Shards {
		had := "the default number"
		if pl.Shards != 0 {
			had = strconv.Itoa(pl.Shards)
		}
		return exitcode.Usagef(differs, "shards", o.Shards, dir, had, ", which cannot be changed")
	}
	return nil
}

// checkMemory returns an error if a total leaves each node less than its minimum.
func checkMemory(total int64, nodes int) error {
	if minTotal := int64(nodes) * server.MinMemory; total != 0 && total < minTotal {
		return exitcode.Usagef("--memory %d, want 0 or at least %dMiB: %dMiB for each node", total, minTotal>>20, server.MinMemory>>20)
	}
	return nil
}

// makePlan creates the certificates and configurations of a new cluster. It writes the plan last:
// after a crash before that, the next start repeats everything.
func makePlan(dir string, o *Options, ports *reservations) (*plan, error) {
	data := filepath.Join(dir, nodeName(0))
	if _, err := os.Stat(data); err == nil { // the data directory is created after the plan
		return nil, fmt.Errorf("%s exists, but no %s: start its node with 'manykv server --config %s.toml'", data, PlanFile, data)
	}
	if err := checkMemory(o.Memory, o.Nodes); err != nil {
		return nil, err
	}
	pl := &plan{Nodes: o.Nodes, Shards: o.Shards, HTTP: o.HTTP, Redis: o.Redis, RedisMulti: o.RedisMulti, Memory: o.Memory}
	if err := ports.choose(pl, o.Port); err != nil {
		return nil, err
	}
	if err := pl.makeCerts(dir); err != nil {
		return nil, err
	}
	for i := range pl.Nodes {
		if err := writeTOML(filepath.Join(dir, nodeName(i)+".toml"), pl.nodeConfig(i)); err != nil {
			return nil, err
		}
	}
	certs := filepath.Join(dir, certsDir)
	cfg := client.Config{
		Addrs: pl.addrs(), CAFile: filepath.Join(certs, "ca.crt"),
		CertFile: filepath.Join(certs, clientName+".crt"), KeyFile: filepath.Join(certs, clientName+".key"),
	}
	if err := cfg.Save(filepath.Join(dir, ClientFile)); err != nil {
		return nil, err
	}
	return pl, writeTOML(filepath.Join(dir, PlanFile), pl)
}

// nodeConfig returns a node's configuration, with paths relative to its directory.
func (pl *plan) nodeConfig(i int) *server.Config {
	name, autoSplit := nodeName(i), ""
	if pl.Shards > 0 && pl.Shards < sharding.ShardsPerNode*pl.Nodes { // or the cluster would not have what was asked for
		autoSplit = "off"
	}
	return &server.Config{
		Name:            name,
		DataDir:         name,
		PIDFile:         name + ".pid",
		Listen:          pl.addr(i),
		CAFile:          filepath.Join(certsDir, "ca.crt"),
		CertFile:        filepath.Join(certsDir, name+".crt"),
		KeyFile:         filepath.Join(certsDir, name+".key"),
		GossipKeyFile:   filepath.Join(certsDir, "gossip.key"),
		Join:            pl.addrs(),
		BootstrapExpect: pl.Nodes,
		Shards:          pl.Shards,
		AutoSplit:       autoSplit,
		HTTP:            nextPort(pl.HTTP, i),
		API:             nextPort(pl.HTTP, i),
		Redis:           nextPort(pl.Redis, i),
		RedisMulti:      pl.RedisMulti,
		Memory:          pl.Memory / int64(pl.Nodes),
	}
}

// nextPort returns the address of node i, given the port of the first node, or "" if that is 0.
func nextPort(first, i int) string {
	if first == 0 {
		return ""
	}
	return net.JoinHostPort(loopback, strconv.Itoa(first+i))
}

// makeCerts creates either all certificates or none: it renames their directory when they are
// complete.
func (pl *plan) makeCerts(dir string) error {
	place := filepath.Join(dir, certsDir)
	made := place + ".new"
	if err := errors.Join(os.RemoveAll(place), os.RemoveAll(made)); err != nil {
		return err
	}
	if err := pki.NewCA(made, clusterName(dir)); err != nil {
		return err
	}
	for i := range pl.Nodes {
		if err := pki.IssueNode(made, nodeName(i), []string{loopback}); err != nil {
			return err
		}
	}
	if err := pki.IssueClient(made, clientName); err != nil {
		return err
	}
	return os.Rename(made, place)
}

var validName = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)

// clusterName returns the directory's name if that is valid for a cluster, otherwise "local".
func clusterName(dir string) string {
	if abs, err := filepath.Abs(dir); err == nil && validName.MatchString(filepath.Base(abs)) {
		return filepath.Base(abs)
	}
	return "local"
}

func writeTOML(file string, v any) error {
	b, err := toml.Marshal(v)
	if err != nil {
		return err
	}
	return os.WriteFile(file, b, 0o644)
}
