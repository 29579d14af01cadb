//go:build linux

package upgrade

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

// An effect is what a recovery does to the cluster's identity and history.
type effect int

const (
	intact         effect = iota // no acknowledged write is lost
	restored                     // another cluster has the pairs of a backup
	bucketRestored               // new buckets of the same cluster have the pairs of a backup
	rebuilt                      // `manykv recover` has built a successor from data directories
	rolledBack                   // the same cluster has returned to an earlier state
)

// A recovery is a procedure from the manual.
type recovery struct {
	name   string
	effect effect
	// save, if not nil, saves the state to which the cluster will return.
	save func(*site)
	// recover causes the failure, and recovers from it.
	recover func(*site)
	// grown means that the cluster has grown from one node, which still has bootstrap_expect = 1.
	grown bool
	// released means that the nodes run the release until they fail.
	released bool
	// short includes the recovery in the short test.
	short bool
}

var recoveries = []recovery{
	{name: "RestartAll", recover: (*site).restartAll},
	{name: "ReplaceNode", recover: (*site).replaceFirst},
	{name: "ReplaceFounder", recover: (*site).replaceFirst, grown: true},
	{name: "Restore", effect: restored, save: (*site).backUp, recover: (*site).restore},
	{name: "RestoreRelease", effect: restored, save: (*site).backUp, recover: (*site).restore, released: true, short: true},
	{name: "RestoreWithNewCA", effect: restored, save: (*site).backUp, recover: (*site).restoreWithNewCA},
	{name: "RestoreBuckets", effect: bucketRestored, save: (*site).backUp, recover: (*site).restoreBuckets},
	{name: "RecoverSurvivor", effect: rebuilt, save: (*site).stopFirst, recover: (*site).recoverSurvivor, released: true},
	{name: "RecoverSnapshots", effect: rebuilt, save: (*site).snapshot, recover: (*site).recoverSnapshots},
	{name: "RecoverStopBefore", effect: rebuilt, save: (*site).notePositions, recover: (*site).recoverToPositions},
	{name: "Rollback", effect: rolledBack, save: (*site).snapshot, recover: (*site).rollBack},
}

// recoveries runs each recovery while clients of both versions keep running.
func (p *pair) recoveries(t *testing.T) {
	built := programs{
		pair: p, currentService: build(t, p.today, "service"), releasedService: build(t, p.release, "service"),
		guest: build(t, p.today, "service/guest"), guestCache: t.TempDir(),
	}
	for _, r := range recoveries {
		if r.short || !testing.Short() {
			t.Run(r.name, func(t *testing.T) {
				t.Parallel()
				r.run(newSite(t, built, r))
			})
		}
	}
}

func (r recovery) run(s *site) {
	s.startCallers()
	var checks []func()
	if r.save != nil {
		checks = s.keep(savedState)
		s.phase.Store(doomed)
		r.save(s)
		s.advanceLogs()
		checks = append(checks, s.keep(lostState)...)
		if r.effect != bucketRestored {
			checks = append(checks, s.openLostBucket())
		}
	}
	r.recover(s)
	s.phase.Store(recoveredPhase)
	s.connect()
	for _, check := range checks {
		check()
	}
	s.checkCallers()
}

func (s *site) restartAll() {
	s.killAll()
	s.start(s.nodes...)
}

// replaceFirst starts the first node with an empty disk and its old settings. Every client calls before the operator reacts.
func (s *site) replaceFirst() {
	first := s.nodes[0]
	s.must(testbed.KillNodes(first))
	s.wipe(first)
	s.start(first)
	s.awaitListener(first.API)
	s.eachCaller(func(c *caller) { _ = c.round() }) // calls may fail, but must not be answered wrongly
	s.must(s.cluster.Replace(s.t.Context(), first))
}

func (s *site) backUp() { s.command("backup", s.path("backup")) }

func (s *site) restore() {
	s.killAll()
	s.wipe(s.nodes...)
	s.start(s.nodes...)
	// A Redis client's write creates its bucket, so the cluster may already have some.
	s.command("restore", s.path("backup"), "--existing")
}

func (s *site) restoreWithNewCA() {
	s.killAll()
	certs := s.path("new-certs")
	run(s.t, s.today, "cert", "ca", "--dir", certs, "--cluster", testbed.ClusterName)
	run(s.t, s.today, "cert", "client", testbed.ClientCertificate, "--dir", certs, "--addr", s.nodes[0].Addr)
	s.installCertificates(certs, s.nodes)
	s.restore()
}

// restoreBuckets undoes a mistake: it deletes the buckets, and restores one at a time.
func (s *site) restoreBuckets() {
	s.phase.Store(deleting)
	for _, bucket := range siteBuckets {
		s.must(s.admin.DeleteBucket(s.t.Context(), bucket))
	}
	s.phase.Store(recovering)
	for _, bucket := range siteBuckets {
		s.command("restore", s.path("backup"), "--bucket", bucket, "--existing")
	}
}

// stopFirst makes the first node miss all further writes.
func (s *site) stopFirst() {
	ctx, cancel := context.WithTimeout(s.t.Context(), catchUpTime)
	defer cancel()
	s.must(testbed.AwaitCaughtUp(ctx, s.admin, s.nodes[0].Name))
	s.must(s.nodes[0].Stop(testbed.StopTime))
}

// recoverSurvivor builds a cluster of one node from the first node's directory, and adds the others.
func (s *site) recoverSurvivor() {
	s.killAll()
	s.rebuild(1, s.nodes[0].Dir)
	s.add(s.nodes[1:])
}

// snapshot copies all directories while all nodes are stopped.
func (s *site) snapshot() {
	s.must(testbed.KillNodes(s.nodes...))
	for _, node := range s.nodes {
		s.copyDir(node.Dir, node.Dir+".snapshot")
	}
	s.start(s.nodes...)
	s.connect()
}

func (s *site) recoverSnapshots() {
	s.killAll()
	var dirs []string
	for _, node := range s.nodes {
		dirs = append(dirs, node.Dir+".snapshot")
	}
	s.rebuild(nodes, dirs...)
}

func (s *site) notePositions() {
	statuses, err := s.admin.Status(s.t.Context())
	s.must(err)
	s.saved = testbed.Committed(statuses)
}

// recoverToPositions leaves out all log entries after the noted ones.
func (s *site) recoverToPositions() {
	s.killAll()
	var args []string
	for _, node := range s.nodes {
		args = append(args, node.Dir)
	}
	for shard, index := range s.saved {
		args = append(args, fmt.Sprintf("--stop-before=%d:%d", shard, index+1))
	}
	s.rebuild(nodes, args...)
}

func (s *site) rollBack() {
	s.killAll()
	s.wipe(s.nodes...)
	for _, node := range s.nodes {
		s.copyDir(node.Dir+".snapshot", node.Dir)
	}
	s.start(s.nodes...)
}

// rebuild runs `manykv recover`, and starts the result on the first n nodes.
func (s *site) rebuild(n int, args ...string) {
	args = slices.Concat([]string{"recover", "--yes", "--cluster", testbed.ClusterName, "--out", s.path("new")}, args)
	for _, node := range s.nodes[:n] {
		args = append(args, "--node", node.Name+"="+node.Addr)
	}
	run(s.t, s.today, args...)
	s.wipe(s.nodes...)
	for _, node := range s.nodes[:n] {
		s.copyDir(filepath.Join(s.path("new"), node.Name), node.Dir)
	}
	s.installCertificates(s.path("new/certs"), s.nodes[n:])
	s.start(s.nodes[:n]...)
}

// installCertificates issues the missing certificates of a new CA, and gives its files to all nodes and running clients.
func (s *site) installCertificates(dir string, missing []*testbed.Node) {
	for _, node := range missing {
		run(s.t, s.today, "cert", "node", node.Name, "--dir", dir)
	}
	s.must(os.RemoveAll(s.path("certs")))
	s.must(os.Rename(dir, s.path("certs")))
	for _, process := range s.services {
		s.must(process.Signal(syscall.SIGHUP))
	}
	for _, c := range s.clients {
		s.must(c.RenewCertificates())
	}
}

func (s *site) killAll() {
	s.must(testbed.KillNodes(s.nodes...))
	s.phase.Store(recovering)
}

func (s *site) wipe(nodes ...*testbed.Node) {
	for _, node := range nodes {
		s.must(node.Wipe())
	}
}

// start starts nodes with this version.
func (s *site) start(nodes ...*testbed.Node) {
	for _, node := range nodes {
		node.Program = s.today
		s.must(node.Start())
	}
}

func (s *site) add(nodes []*testbed.Node) {
	s.start(nodes...)
	for _, node := range nodes {
		addNode(s.t, s.today, node, s.config, "--timeout", fmt.Sprint(testkit.Limit))
	}
}

// copyDir uses cp, which keeps preallocated files sparse.
func (s *site) copyDir(from, to string) {
	out, err := exec.CommandContext(s.t.Context(), "cp", "-aT", "--sparse=always", from, to).CombinedOutput()
	if err != nil {
		s.t.Fatalf("copy %s: %v: %s", from, err, out)
	}
}
