package backup

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	node "github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/pki"
)

func wantQuota(t *testing.T, c *client.Client, bucket string, want int64) {
	t.Helper()
	if got, err := c.BucketSize(t.Context(), bucket); err != nil || got.Quota != want {
		t.Errorf("bucket %s: got %+v, %v, want the quota %d", bucket, got, err, want)
	}
}

func TestQuotasAreRestored(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, ctx := newSite(t), t.Context()
		s.set("k", "more than the quota")
		stop := s.follow()
		testkit.Must(t, s.client.SetQuota(ctx, "b", 5))
		s.await(time.Now().Add(time.Second))
		stop()
		archive, err := place(t, s.dir).Archive(ctx)
		testkit.Must(t, err)
		_, err = Config{}.RestoreAt(ctx, archive, time.Time{}, s.client, RestoreOptions{Bucket: "b", As: "copy"})
		testkit.Must(t, err)
		wantQuota(t, s.client, "copy", 5)

		r := backUp(t, s.client)
		testkit.Await(t, "the quota refuses writes", func() bool { return s.bucket.Set(ctx, "k", []byte("not in the backup")) != nil })
		testkit.Must(t, s.client.SetQuota(ctx, "copy", 1<<30))
		_, err = Config{}.Restore(ctx, r, s.client, RestoreOptions{Existing: true})
		testkit.Must(t, err)
		wantQuota(t, s.client, "b", 5)
		wantQuota(t, s.client, "copy", 1<<30)
		restoreWithoutQuotas(t, r)
	})
}

// restoreWithoutQuotas restores the buckets "b" and "copy" as a user who may not set quotas.
func restoreWithoutQuotas(t *testing.T, r *Reader) {
	c := testcluster.StartSingle(t, node.Open, nil)
	cfg := c.ClientConfigAt(c.Nodes[0].Addr())
	root, dir := c.Client(cfg), testcluster.Certs(c.Dir)
	for _, u := range []client.NewUser{
		{Name: "client", Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: "*"}}},
		{Name: "ann", Grants: kv.Grants{{Role: kv.RoleAdmin, Bucket: "b"}, {Role: kv.RoleAdmin, Bucket: "copy"}}},
	} {
		_, err := root.AddUser(t.Context(), u)
		testkit.Must(t, err)
	}
	testkit.Must(t, pki.IssueClient(dir, "ann"))
	cfg.CertFile, cfg.KeyFile = filepath.Join(dir, "ann.crt"), filepath.Join(dir, "ann.key")
	var notes string
	done, err := Config{Note: func(text string) { notes += text }}.Restore(t.Context(), r, c.Client(cfg), RestoreOptions{})
	if err != nil || done.Pairs != 2 || !strings.Contains(notes, "quotas of b, copy were not restored") || !strings.Contains(notes, "access denied") {
		t.Errorf("got %+v, %v and the notes %q, want 2 pairs and a warning about access", done, err, notes)
	}
	for _, outcome := range []string{kv.ActionStarted, kv.ActionOK} {
		if lines := c.Logs[0].Lines("action=restore object=b outcome=" + outcome); len(lines) != 1 {
			t.Errorf("got %q, want one line of the restore with the outcome %s", lines, outcome)
		}
	}
}
