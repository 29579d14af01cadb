package membership

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/manykv/manykv/cluster/internal/datadir"
	"github.com/manykv/manykv/internal/host/durable"
)

// Founders whose volumes are not mounted look like new nodes, and no member may be running to tell them otherwise.
// So they also look for signs of an earlier cluster outside their data directories.

// deployedEvery limits how often a waiting node calls Config.Deployed.
const deployedEvery = time.Second

// RecordFounded writes Config.FoundedFile for a member that could found another cluster. A failure does not stop the
// node, because the file is often beside a read-only configuration.
func (n *Member) RecordFounded() {
	path := n.cfg.FoundedFile
	if path == "" || n.cfg.Expect == 0 || exists(path) {
		return
	}
	text := fmt.Sprintf("Node %s has been a member of cluster %s. While this file exists, it forms no other cluster.\n",
		n.self().Name, datadir.FormatID(n.cfg.Dir.Founded().Cluster))
	unfinished := fmt.Sprintf("%s.%s.part", path, n.self().Name) // nodes on one host may share the file
	if err := durable.Replace(path, unfinished, []byte(text), 0o600); err != nil {
		n.cfg.Logger.Warn("the node could form a second cluster after losing its disk", "error", err,
			"do", "set "+n.cfg.ExpectSetting+" to 0")
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// formerMember returns why a node that has been a member must not found a cluster, or "".
func (n *Member) formerMember() string {
	if n.cfg.FoundedFile == "" || n.cfg.Expect == 0 || !exists(n.cfg.FoundedFile) {
		return ""
	}
	return fmt.Sprintf("node %s has been a member of a cluster, but its data directory is empty: stop it and mount its disk, "+
		"or start the other members. To form a new, empty cluster instead, delete %s", n.self().Name, n.cfg.FoundedFile)
}

// deployment is the latest answer of Config.Deployed.
type deployment struct {
	names []string
	err   error
	asked time.Time
}

// missingDeployed returns why a node that has not answered may have the data of an earlier cluster, or "".
func (n *Member) missingDeployed(ctx context.Context, met []discoveredNode) string {
	if n.cfg.Deployed == nil {
		return ""
	}
	d := &n.deployment
	if time.Since(d.asked) >= deployedEvery {
		d.names, d.err = n.cfg.Deployed(ctx)
		d.asked = time.Now()
	}
	if d.err != nil {
		return fmt.Sprintf("cannot tell whether other nodes are in a cluster already: %v", d.err)
	}
	for _, name := range d.names {
		answered := slices.ContainsFunc(met, func(h discoveredNode) bool { return string(h.Node.ID) == name })
		if !answered && name != string(n.self().Name) {
			return fmt.Sprintf("waiting for node %s, which may be in a cluster already: start it", name)
		}
	}
	return ""
}
