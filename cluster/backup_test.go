package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// scanned reads a scan to its end.
func scanned(t testing.TB, s *client.Scan) map[string]string {
	t.Helper()
	pairs := make(map[string]string)
	for {
		page, err := s.Next(t.Context(), 10_000)
		testkit.Must(t, err)
		if len(page) == 0 {
			return pairs
		}
		for i := range page {
			pairs[string(page[i].Key)] = string(page[i].Value)
		}
	}
}

// TestScans checks scans while pairs are written and leaders change: a scan has all writes
// acknowledged before it began, and a prefix of the later ones.
func TestScans(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		b := bucket(t, cl, "files")
		pairs := somePairs(3000, "before")
		testkit.Must(t, b.SetMany(t.Context(), pairs))

		// There is one writer, which waits for each acknowledgement before the next write. If a scan
		// has one of its writes, it has all earlier ones in the same shard.
		ctx, stop := context.WithCancel(t.Context())
		var acked atomic.Int64
		var writer sync.WaitGroup
		defer writer.Wait()
		defer stop()
		writer.Go(func() {
			for i := int64(1); ctx.Err() == nil; i++ {
				time.Sleep(writerPause)
				if err := b.Set(ctx, fmt.Sprintf("w%06d", i), []byte("x")); err == nil {
					acked.Store(i)
				}
			}
		})
		through := c.ClientConfig(1)
		through.Through = true
		m := c.anyMap()
		_, id := b.ID()
		for round, by := range []*client.Client{cl, c.Client(through)} {
			for _, g := range m.Groups {
				testkit.Eventually(t, func() string {
					if acked.Load() < 20 {
						return "the writer has not begun"
					}
					return ""
				})
				before := acked.Load()
				s, err := by.ScanShard(t.Context(), g.Shard)
				testkit.Must(t, err)
				first, err := s.Next(t.Context(), 1000)
				testkit.Must(t, err)
				for _, n := range c.Nodes { // a scan stays on its node
					if r := n.replica(g.Shard); r != nil && r.Leads() && round == 0 {
						_ = r.HandOver(t.Context(), "")
						break
					}
				}
				got := scanned(t, s)
				s.Close()
				for i := range first {
					got[string(first[i].Key)] = string(first[i].Value)
				}
				mine := func(key string) bool { return m.ShardOfKey(id, key) == g.Shard }
				for _, p := range pairs {
					if mine(p.Key) && got[p.Key] != string(p.Value) {
						t.Fatalf("shard %d: key %s is %q, want %q", g.Shard, p.Key, got[p.Key], p.Value)
					}
				}
				missing := ""
				for i := int64(1); i <= acked.Load(); i++ {
					key := fmt.Sprintf("w%06d", i)
					_, there := got[key]
					switch {
					case !mine(key):
					case !there && i <= before:
						t.Fatalf("shard %d lacks %s, which was acknowledged before the scan", g.Shard, key)
					case !there:
						missing = key
					case missing != "":
						t.Fatalf("shard %d has %s and lacks the earlier %s", g.Shard, key, missing)
					}
				}
			}
		}
	})
}

// TestScansEndWithTheirNode checks that the reader gets an error, and then finds the next leader.
func TestScansEndWithTheirNode(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		testkit.Must(t, bucket(t, c.Client(c.ClientConfig()), "files").SetMany(t.Context(), somePairs(3000, "v")))
		cl := c.Client(c.ClientConfig())
		s, err := cl.ScanShard(t.Context(), 1)
		testkit.Must(t, err)
		next := func(within time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			_, err := s.Next(ctx, 10)
			return err
		}
		testkit.Must(t, next(time.Minute))
		var without error
		gone := false
		for i := 0; !gone && i < len(c.Nodes); i++ { // one of them has the scan
			c.Stop(i)
			without = next(2 * time.Second)
			c.Start(i)
			testkit.Eventually(t, func() string {
				err := next(time.Minute)
				gone = errors.Is(err, client.ErrScanGone)
				if err != nil && !gone {
					return fmt.Sprintf("after a restart of n%d: got %v, want ErrScanGone, or none if another node has the scan", i+1, err)
				}
				return ""
			})
		}
		if !gone || !errors.Is(without, kv.ErrUnavailable) {
			t.Errorf("gone: %v; without the node: got %v, want ErrUnavailable", gone, without)
		}
		s, err = cl.ScanShard(t.Context(), 1)
		testkit.Must(t, err)
		defer s.Close()
		if got := scanned(t, s); len(got) == 0 {
			t.Error("the next scan has no pairs")
		}
	})
}

// TestUsersAreRestoredTogether restores all users in one step: once there are users, the client
// that restores them has no rights any more.
func TestUsersAreRestoredTogether(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 3)
		cl := c.Client(c.ClientConfig())
		users := make([]coordinator.StoredUser, 2000) // too many for one entry
		for i := range users {
			users[i] = coordinator.StoredUser{Name: fmt.Sprintf("u%03d", i), Grants: kv.Grants{{Role: kv.RoleRead, Bucket: strings.Repeat("b", 200)}}}
		}
		users[400].Grants = kv.Grants{{Role: kv.RoleAdmin, Bucket: kv.AllBuckets}} // needed to add others
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
		err := cl.RestoreUsers(t.Context(), users)
		if errors.Is(err, kv.ErrUnknown) { // the leader was lost: if any user is restored, all are
			if restored := c.Nodes[0].catalog.Users().Len(); restored > 0 && restored != len(users) {
				t.Errorf("%v: %d of %d users are restored", err, restored, len(users))
			}
			return
		}
		testkit.Must(t, err)
		for i, n := range c.Nodes {
			testkit.Eventually(t, func() string {
				if got := len(n.catalog.Users().List()); got != len(users) {
					return fmt.Sprintf("node %d has %d users, want %d", i, got, len(users))
				}
				return ""
			})
		}
		testkit.Eventually(t, func() string {
			if err := cl.RestoreUsers(t.Context(), users); !errors.Is(err, kv.ErrAccessDenied) {
				return fmt.Sprintf("by nobody of them: got %v, want ErrAccessDenied", err)
			}
			return ""
		})
	})
}
