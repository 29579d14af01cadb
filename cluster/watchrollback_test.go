package cluster

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// snapshotOnlyNode copies the directory of a single node while it is stopped.
func (c *testCluster) snapshotOnlyNode(t *testing.T) (rollBack func()) {
	testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
	dir, snapshot := c.Nodes[0].cfg.DataDir, t.TempDir()
	c.Stop(0)
	testkit.Must(t, os.CopyFS(snapshot, os.DirFS(dir)))
	c.startAll()
	return func() {
		c.Stop(0)
		testkit.Must(t, os.RemoveAll(dir))
		testkit.Must(t, os.CopyFS(dir, os.DirFS(snapshot)))
		c.startAll()
	}
}

// pullWatch returns a function that skips to a watch's next event of a kind, or to its error.
func pullWatch(t *testing.T, b *client.Bucket, o client.WatchOptions) func(kv.EventKind) (client.Event, error) {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	next, stop := iter.Pull2(b.Watch(ctx, o))
	t.Cleanup(stop)
	t.Cleanup(cancel)
	return func(kind kv.EventKind) (client.Event, error) {
		for {
			if e, err, ok := next(); !ok || err != nil || e.Kind == kind {
				return e, err
			}
		}
	}
}

func TestWatchesResetAfterARollback(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		for _, through := range []bool{false, true} {
			c := startSplittable(t, 1, 1)
			b := bucket(t, c.Client(c.ClientConfig()), "files")
			if through {
				b = c.through(0, "files")
			}
			write := func(n int) {
				for range n {
					testkit.Must(t, b.Set(t.Context(), "flag", nil))
				}
			}
			rollBack := c.snapshotOnlyNode(t)
			write(20)
			time.Sleep(time.Second) // so that the histories do not reach the token's index in the same millisecond
			write(1)
			running := pullWatch(t, b, client.WatchOptions{Present: true})
			ready, err := running(kv.EventReady)
			testkit.Must(t, err)

			rollBack()
			if _, err := running(kv.EventReset); err != nil {
				t.Fatalf("through=%v, a position beyond the log: got %v, want a reset", through, err)
			}
			write(40)
			if _, err := pullWatch(t, b, client.WatchOptions{From: ready.Token()})(kv.EventReset); err != nil {
				t.Fatalf("through=%v, a token whose index was reached again: got %v, want a reset", through, err)
			}
		}
	})
}

func TestWatchesFailIfARollbackUndoesASplit(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startSplittable(t, 1, 1)
		bucket(t, c.Client(c.ClientConfig()), "files")
		rollBack := c.snapshotOnlyNode(t)
		c.beginSplit(1)
		c.hasShards(2)
		routed, err := c.Client(c.ClientConfig()).Bucket(t.Context(), "files")
		testkit.Must(t, err)
		watches := map[string]func(kv.EventKind) (client.Event, error){}
		for name, b := range map[string]*client.Bucket{"routed": routed, "through": c.through(0, "files")} {
			watches[name] = pullWatch(t, b, client.WatchOptions{Present: true})
			_, err := watches[name](kv.EventReady)
			testkit.Must(t, err)
		}
		rollBack()
		for name, next := range watches {
			if _, err := next(kv.EventReady); !errors.Is(err, kv.ErrInvalid) && !errors.Is(err, client.ErrClusterReplaced) {
				t.Errorf("%s: got %v, want that the node or the client notices the rollback", name, err)
			}
		}

		// Released clients do not notice that the map has gone back, so they depend on the node.
		_, id := routed.ID()
		q := wire.WatchRequest{Bucket: id, Shards: 2, Parts: []wire.WatchPart{{Shard: 2, After: wire.FromNow}}}
		testkit.Eventually(t, func() string {
			answer, err := c.Nodes[0].requests.Serve(t.Context(), wire.MethodWatch, q.Append(nil))
			testkit.Must(t, err)
			if parts, err := wire.DecodeWatchAnswer(answer); err != nil || parts[0].Code != kv.CodeInvalid {
				return fmt.Sprintf("got %+v, %v, want a final refusal", parts, err)
			}
			return ""
		})
	})
}
