package cluster

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
	"github.com/manykv/manykv/transport/pki"
)

// awaitSizes waits until a client sees exactly these sizes.
func awaitSizes(t *testing.T, cl *client.Client, want ...kv.BucketSize) {
	t.Helper()
	testkit.Eventually(t, func() string {
		if got, err := cl.BucketSizes(t.Context()); err != nil || !slices.Equal(got, want) {
			return fmt.Sprintf("the sizes are %+v, %v, want %+v", got, err, want)
		}
		return ""
	})
}

func TestSizesAndQuotas(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c, ctx := startCluster(t, 3), t.Context()
		testkit.Eventually(t, func() string { return c.versions(codec.NewestVersion) })
		for _, name := range []string{"root", "ann"} {
			testkit.Must(t, pki.IssueClient(filepath.Join(c.Dir, "certs"), name))
		}
		root, ann := c.as("root", false), c.as("ann", true)
		for _, u := range []client.NewUser{{Name: "root", Grants: may(kv.RoleAdmin, "*")}, {Name: "ann", Grants: may(kv.RoleAdmin, "logs")}} {
			testkit.Must(t, second(root.AddUser(ctx, u)))
		}
		logs, other := bucket(t, root, "logs"), bucket(t, root, "other")
		pairs := make([]kv.Pair, 100)
		for i := range pairs {
			pairs[i] = kv.Pair{Key: fmt.Sprintf("k%03d", i), Value: make([]byte, 1020)}
		}
		setQuota := func(bytes int64) {
			t.Helper()
			testkit.Must(t, root.SetQuota(ctx, "logs", bytes))
		}
		awaitRefusal := func() {
			t.Helper()
			testkit.Eventually(t, func() string {
				err := logs.SetMany(ctx, pairs)
				refused, _ := errors.AsType[*kv.BatchError](err)
				if !errors.Is(err, kv.ErrQuota) || !strings.Contains(err.Error(), `bucket "logs" holds about 100 KiB, and its quota is 64 KiB`) ||
					slices.ContainsFunc(refused.Outcomes, func(o kv.Outcome) bool { return o != kv.OutcomeNotApplied }) {
					return fmt.Sprintf("a write beyond the quota: %v, want all keys refused", err)
				}
				return ""
			})
		}
		setHash := func(version uint64, fields string) (uint64, error) {
			return logs.Change(ctx, kv.Change{Key: "h", Check: true, Version: version, Do: kv.ChangeSet, Type: kv.TypeHash, Value: []byte(fields)})
		}
		const oneField, twoFields = "*2\r\n$1\r\na\r\n$1\r\n1\r\n", "*4\r\n$1\r\na\r\n$1\r\n1\r\n$1\r\nb\r\n$1\r\n2\r\n"
		version, err := setHash(0, twoFields)
		testkit.Must(t, err)
		testkit.Must(t, logs.SetMany(ctx, pairs))
		setQuota(64 << 10)
		awaitRefusal()
		version, err = setHash(version, oneField)
		testkit.Must(t, err)
		if _, err := setHash(version, twoFields); !errors.Is(err, kv.ErrNoSpace) {
			t.Errorf("a hash grows beyond the quota: %v, want a refusal", err)
		}
		testkit.Must(t, logs.Delete(ctx, "h"))
		awaitSizes(t, root, kv.BucketSize{Name: "logs", Keys: 100, Bytes: 100 << 10, Quota: 64 << 10}, kv.BucketSize{Name: "other"})
		awaitSizes(t, ann, kv.BucketSize{Name: "logs", Keys: 100, Bytes: 100 << 10, Quota: 64 << 10})
		if _, err := ann.BucketSize(ctx, "other"); !errors.Is(err, kv.ErrAccessDenied) {
			t.Errorf("the size of another team's bucket: %v, want a refusal", err)
		}
		if err := ann.SetQuota(ctx, "logs", 0); !errors.Is(err, kv.ErrAccessDenied) {
			t.Errorf("the admin of one bucket removes its quota: %v, want a refusal", err)
		}
		testkit.Must(t, other.SetMany(ctx, pairs))
		testkit.Must(t, second(logs.GetMany(ctx, keysOf(pairs))))

		c.Stop(max(0, slices.IndexFunc(c.Nodes, func(n *Node) bool { return n.replicas.Get(sharding.Meta).Leads() })))
		awaitRefusal()
		testkit.Must(t, logs.DeleteMany(ctx, keysOf(pairs[10:])))
		// One key fills the bucket again. A batch could reach the quota halfway, and then never succeed.
		large := kv.Pair{Key: "k010", Value: make([]byte, 90<<10-len("k010"))}
		testkit.Await(t, "writes resume", func() bool { return logs.Set(ctx, large.Key, large.Value) == nil })
		pairs = append(pairs[:10], large)
		awaitRefusal()
		setQuota(0)
		testkit.Await(t, "writes resume without a quota", func() bool { return logs.SetMany(ctx, pairs) == nil })

		setQuota(1)
		testkit.Must(t, root.DeleteBucket(ctx, "logs"))
		bucket(t, root, "logs")
		awaitSizes(t, root, kv.BucketSize{Name: "logs"}, kv.BucketSize{Name: "other", Keys: 100, Bytes: 100 << 10})
		if err := root.SetQuota(ctx, "missing", 1); !errors.Is(err, kv.ErrNoSuchStore) {
			t.Errorf("a quota for a missing bucket: %v", err)
		}
	})
}
