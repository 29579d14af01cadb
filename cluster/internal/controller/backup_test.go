package controller

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/certs"
)

// deposed is a leader of the meta group that commits only the first commands of a proposal.
type deposed struct {
	*testCluster
	commits int
}

func (d *deposed) Propose(ctx context.Context, commands [][]byte) ([]wire.Result, error) {
	for _, command := range commands {
		if len(command) > kv.MaxCommandBytes {
			d.t.Errorf("a command of %d bytes, at most %d are allowed", len(command), kv.MaxCommandBytes)
		}
	}
	return d.testCluster.Propose(ctx, commands[:min(d.commits, len(commands))])
}

// interruptRestore restores n readers and then the admins "other" and "caller".
// The first attempt commits no entry, and each further one commits one more, until one
// succeeds. It calls check after each attempt that fails, and returns their number.
func interruptRestore(t *testing.T, n int, check func(c *testCluster)) (failed int) {
	c := startCluster(t, 3)
	_, stop := c.founded()
	stop()
	leader, cfg := &deposed{testCluster: c}, c.config()
	cfg.Replicas = fixedReplica{leader}
	controller := new(Controller).Init(cfg)
	testkit.Must(t, controller.AdoptVersion(c.catalogue.Version()))

	var users []wire.StoredUser
	for i := range n {
		users = append(users, wire.StoredUser{Name: fmt.Sprint("u", i), Grants: kv.Grants{{Role: kv.RoleRead, Bucket: strings.Repeat("b", 200)}}})
	}
	for _, name := range []string{"other", "caller"} {
		users = append(users, wire.StoredUser{Name: name, Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: kv.AllBuckets}}})
	}
	for ; controller.restoreUsers(t.Context(), certs.Identity{Name: "caller"}, users) != nil; leader.commits++ {
		check(c)
		if leader.commits > len(users) {
			t.Fatal("the restore fails although all its entries are committed")
		}
	}
	if got := c.catalogue.Users().Len(); got != len(users) {
		t.Errorf("got %d users, want %d", got, len(users))
	}
	return leader.commits
}

func TestAnInterruptedRestoreAddsNoUsers(t *testing.T) {
	for users, entries := range map[int]int{10: 1, 3000: 3} {
		synctest.Test(t, func(t *testing.T) {
			failed := interruptRestore(t, users, func(c *testCluster) {
				if got := c.catalogue.Users().Len(); got != 0 {
					t.Fatalf("the interrupted restore has left %d of %d users", got, users+2)
				}
			})
			if failed != entries {
				t.Errorf("%d users take %d entries, want %d", users, failed, entries)
			}
		})
	}
}
