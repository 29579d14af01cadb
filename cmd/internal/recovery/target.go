package recovery

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/pelletier/go-toml/v2"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/host/diskspace"
	"github.com/manykv/manykv/internal/host/durable"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// Node is a node of the new cluster.
type Node struct {
	Name sharding.NodeID
	Addr string // host:port that the node advertises
}

// Target describes what to build.
type Target struct {
	// Dir receives a data directory and a configuration file for each node, and the certificates
	// and a client's configuration file for all.
	Dir     string
	Cluster string // name of the cluster in its certificates
	Nodes   []Node // each shard starts on one of them; the first one has the meta group
}

const (
	// incompleteFile exists in Dir until everything is in place.
	incompleteFile = "INCOMPLETE"
	incompleteText = "manykv recover has not finished here. If it is not running, delete this directory and run it again.\n"

	lostFound = "lost+found" // in the root of a file system

	certsDir   = "certs"
	clientFile = "client.toml"
	clientName = "client" // name of the client's certificate

	// spareBytes is the space that a node needs besides its shards: for its journal and for
	// compactions.
	spareBytes = 256 << 20
)

// validName matches the names that nodes and clusters can have, because certificates contain them.
var validName = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)

// Validate returns an error if a name or an address is invalid.
func (t *Target) Validate() error {
	if !validName.MatchString(t.Cluster) {
		return fmt.Errorf("the cluster is named %q, want 1 to 63 characters of a-z, 0-9 and -", t.Cluster)
	}
	names, addrs := map[sharding.NodeID]bool{certsDir: true}, make(map[string]bool)
	for _, n := range t.Nodes {
		if !validName.MatchString(string(n.Name)) {
			return fmt.Errorf("a node is named %q, want 1 to 63 characters of a-z, 0-9 and -", n.Name)
		}
		if names[n.Name] || addrs[n.Addr] {
			return fmt.Errorf("node %s at %s: each node needs a name and an address of its own, and none may be named %s", n.Name, n.Addr, certsDir)
		}
		names[n.Name], addrs[n.Addr] = true, true
		if _, _, err := net.SplitHostPort(n.Addr); err != nil {
			return fmt.Errorf("address of node %s: %w", n.Name, err)
		}
	}
	if len(t.Nodes) == 0 || len(t.Nodes) > sharding.NodeLimit {
		return fmt.Errorf("%d nodes, want 1 to %d", len(t.Nodes), sharding.NodeLimit)
	}
	return nil
}

func (t *Target) data(n Node) string { return filepath.Join(t.Dir, string(n.Name)) }

func (t *Target) incomplete() string { return filepath.Join(t.Dir, incompleteFile) }

// CheckEmpty returns an error if there is anything in the place of the new cluster. Empty data
// directories are allowed, because they may be mounted volumes.
func (t *Target) CheckEmpty() error {
	var mounts []string
	for _, n := range t.Nodes {
		mounts = append(mounts, string(n.Name))
	}
	err := mustBeEmpty(t.Dir, mounts...)
	for _, n := range t.Nodes {
		if err == nil {
			err = mustBeEmpty(t.data(n))
		}
	}
	return err
}

// mustBeEmpty returns an error if a directory has anything other than the given names.
func mustBeEmpty(dir string, but ...string) error {
	names, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if slices.ContainsFunc(names, func(e fs.DirEntry) bool { return e.Name() == incompleteFile }) {
		return fmt.Errorf("%s is left from a recovery that did not finish: delete it first", dir)
	}
	for _, e := range names {
		if e.Name() != lostFound && !slices.Contains(but, e.Name()) {
			return fmt.Errorf("%s is not empty: it has %s", dir, e.Name())
		}
	}
	return nil
}

// begin creates the directories.
func (t *Target) begin() error {
	if err := t.CheckEmpty(); err != nil {
		return err
	}
	for _, n := range t.Nodes {
		if err := os.MkdirAll(t.data(n), 0o700); err != nil {
			return err
		}
	}
	return os.WriteFile(t.incomplete(), []byte(incompleteText), 0o644)
}

// checkRoom returns an error if a disk has too little free space. needs has the required bytes of
// each node.
func (t *Target) checkRoom(needs []int64) error {
	need := make(map[string]int64) // by device
	for i, n := range t.Nodes {
		disk, err := diskspace.Of(t.data(n))
		if err != nil {
			return fmt.Errorf("free space of %s: %w", t.data(n), err)
		}
		need[disk.Device] += needs[i] + spareBytes
		if need[disk.Device] > disk.Free {
			return fmt.Errorf("%s has %d MB free, but needs about %d MB", t.data(n), disk.Free/1e6, need[disk.Device]/1e6)
		}
	}
	return nil
}

// writeFiles writes certificates and configuration files.
func (t *Target) writeFiles() error {
	certs := filepath.Join(t.Dir, certsDir)
	if err := pki.NewCA(certs, t.Cluster); err != nil {
		return err
	}
	if err := pki.IssueClient(certs, clientName); err != nil {
		return err
	}
	var addrs []string
	for _, n := range t.Nodes {
		addrs = append(addrs, n.Addr)
	}
	for _, n := range t.Nodes {
		if err := t.writeNode(n, addrs); err != nil {
			return err
		}
	}
	cfg := client.Config{
		Addrs: addrs, CAFile: filepath.Join(certs, "ca.crt"),
		CertFile: filepath.Join(certs, clientName+".crt"), KeyFile: filepath.Join(certs, clientName+".key"),
	}
	return cfg.Save(filepath.Join(t.Dir, clientFile))
}

// complete marks the new cluster as complete, once everything is on disk.
func (t *Target) complete() error {
	err := filepath.WalkDir(t.Dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if e.Name() == lostFound || slices.ContainsFunc(t.Nodes, func(n Node) bool { return path == t.data(n) }) {
			return fs.SkipDir // the data directories are already synced
		}
		return durable.Sync(path)
	})
	if err == nil {
		err = os.Remove(t.incomplete())
	}
	return err
}

// settings are those of `manykv server`. Paths are relative to the file.
type settings struct {
	DataDir       string   `toml:"data_dir"`
	Listen        string   `toml:"listen"`
	Advertise     string   `toml:"advertise"`
	Join          []string `toml:"join"`
	CAFile        string   `toml:"ca_file"`
	CertFile      string   `toml:"cert_file"`
	KeyFile       string   `toml:"key_file"`
	GossipKeyFile string   `toml:"gossip_key_file"`
}

// writeNode writes a node's certificate and configuration file.
func (t *Target) writeNode(n Node, addrs []string) error {
	host, port, err := net.SplitHostPort(n.Addr)
	if err != nil {
		return fmt.Errorf("address of node %s: %w", n.Name, err)
	}
	if err := pki.IssueNode(filepath.Join(t.Dir, certsDir), string(n.Name), []string{host}); err != nil {
		return err
	}
	s := settings{
		DataDir: string(n.Name), Listen: ":" + port, Advertise: n.Addr, Join: addrs,
		CAFile: filepath.Join(certsDir, "ca.crt"), GossipKeyFile: filepath.Join(certsDir, "gossip.key"),
		CertFile: filepath.Join(certsDir, string(n.Name)+".crt"), KeyFile: filepath.Join(certsDir, string(n.Name)+".key"),
	}
	if ip := net.ParseIP(host); ip != nil && ip.IsLoopback() {
		s.Listen = n.Addr // not reachable from other machines
	}
	text, err := toml.Marshal(s)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(t.Dir, string(n.Name)+".toml"), text, 0o644)
}
