package controller

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/cluster/internal/peer"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/certs"
)

// hangingPeer counts the nodes that are notified of the first user. Node n3 never answers.
type hangingPeer struct {
	*testCluster
	told atomic.Int64
}

func (h *hangingPeer) Call(ctx context.Context, node sharding.NodeID, method byte, _ []byte) ([]byte, error) {
	if node == "n3" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if method == peer.MethodUsersChanged && h.catalogue.Users().Len() == 1 {
		h.told.Add(1)
	}
	return nil, nil
}

func TestUsersAreAnnouncedBeforeTheDeadline(t *testing.T) {
	admin := kv.Grants{{Role: kv.RoleAdmin, Bucket: kv.AllBuckets}}
	for name, change := range map[string]func(context.Context, *Controller) error{
		"add": func(ctx context.Context, c *Controller) error {
			_, err := c.changeUser(ctx, certs.Identity{}, wire.UserRequest{Op: wire.UserAdd, Name: "root", Grants: admin})
			return err
		},
		"restore": func(ctx context.Context, c *Controller) error {
			return c.restoreUsers(ctx, certs.Identity{}, []wire.StoredUser{{Name: "root", Grants: admin}})
		},
	} {
		for _, timeout := range []time.Duration{100 * time.Millisecond, time.Minute} {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3)
				_, stop := c.founded()
				stop()
				nodes, cfg := &hangingPeer{testCluster: c}, c.config()
				cfg.Peers = nodes
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				defer cancel()
				began := time.Now()
				if err := change(ctx, new(Controller).Init(cfg)); !errors.Is(err, kv.ErrUnknown) || !strings.HasSuffix(err.Error(), ": n3") {
					t.Errorf("%s: got %v, want an error that names n3", name, err)
				}
				if took := time.Since(began); took >= timeout || took > revocationTimeout {
					t.Errorf("%s took %v with a timeout of %v, want less than that, and at most %v", name, took, timeout, revocationTimeout)
				}
				if got := nodes.told.Load(); got != 2 {
					t.Errorf("%s told %d nodes, want 2", name, got)
				}
			})
		}
	}
}
