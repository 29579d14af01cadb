package membership_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// wantNoCluster checks that the nodes form no cluster, and that one of them gives the reason.
func wantNoCluster(t *testing.T, nodes []*node, reason string) {
	t.Helper()
	time.Sleep(30 * time.Second)
	var reasons []string
	for _, n := range nodes {
		why := n.member.Outside()
		if why == nil {
			t.Fatalf("%s is a member of a cluster", n)
		}
		reasons = append(reasons, why.Reason)
	}
	if got := strings.Join(reasons, "\n"); !strings.Contains(got, reason) {
		t.Fatalf("the nodes say\n%s\nwant %q", got, reason)
	}
}

func TestFormerMembersFoundNoCluster(t *testing.T) {
	for remembers := range 3 { // one file is enough, whether or not its node proposes
		t.Run(fmt.Sprint("n", remembers+1), func(t *testing.T) {
			withFounders(t, 3, func(t *testing.T, nodes []*node) {
				file := filepath.Join(t.TempDir(), "founded")
				nodes[remembers].Config.FoundedFile = file
				start(nodes...)
				nodes[0].c.Connect()
				nodes[0].c.AwaitHealthy()
				first := nodes[0].awaitFounded().Cluster
				for _, n := range nodes {
					n.Kill()
					n.Disk.Wipe()
				}
				start(nodes...)
				wantNoCluster(t, nodes, "To form a new, empty cluster instead, delete "+file)

				testkit.Must(t, os.Remove(file))
				if nodes[remembers].awaitFounded().Cluster == first {
					t.Error("the new cluster has the ID of the first one")
				}
			})
		})
	}
}

func TestAMemberRecordsItsClusterAtEachStart(t *testing.T) {
	withMembers(t, 1, func(t *testing.T, nodes []*node) {
		n, dir := nodes[0], filepath.Join(t.TempDir(), "state")
		restart := func() {
			n.Stop()
			n.Start()
			n.c.AwaitHealthy()
		}
		n.Config.FoundedFile = filepath.Join(dir, "founded")
		restart()
		if len(n.Logged("the node could form a second cluster after losing its disk")) == 0 {
			t.Error("the node did not report that it cannot write the file")
		}
		testkit.Must(t, os.Mkdir(dir, 0o700))
		restart()
		_, err := os.Stat(n.Config.FoundedFile)
		testkit.Must(t, err)
	})
}

func TestFoundersWaitForAllDeployedNodes(t *testing.T) {
	withFounders(t, 3, func(t *testing.T, founders []*node) {
		fourth := founders[0].another()
		fourth.Config.AutoJoin = true
		apiStarts := time.Now().Add(40 * time.Second)
		for _, n := range founders {
			n.Config.Deployed = func(context.Context) ([]string, error) {
				if time.Now().Before(apiStarts) {
					return nil, errors.New("the API is down")
				}
				return []string{"n1", "n2", "n3", "n4"}, nil
			}
		}
		start(founders...)
		wantNoCluster(t, founders, "the API is down")
		wantNoCluster(t, founders, "waiting for node n4")
		fourth.Start()
		first := fourth.awaitFounded().Cluster

		if expect := founders[0].Running().Status().BootstrapExpect; expect != 0 {
			t.Errorf("the status has bootstrap_expect %d, which causes a needless warning", expect)
		}

		fourth.Kill()
		for _, n := range founders {
			n.Kill()
			n.Disk.Wipe()
		}
		start(founders...)
		wantNoCluster(t, founders, "waiting for node n4")
		fourth.Start()
		wantNoCluster(t, founders, fmt.Sprintf("cluster %016x", first))
	})
}
