package cluster

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster/internal/traffic"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// countsTraffic checks how many keys the nodes count for some calls, by kind of label, label and operation. A call that
// is resent counts twice, so it repeats the calls until the reads are exact.
func (c *testCluster) countsTraffic(t *testing.T, want map[[3]string]float64, calls func()) {
	t.Helper()
	keys := func(labels [3]string) float64 {
		return c.sum(t, "manykv_"+labels[0]+"_traffic_keys_total", labels[0]+"="+labels[1], "operation="+labels[2])
	}
	testkit.Eventually(t, func() (excess string) {
		before := make(map[[3]string]float64)
		for labels := range want {
			before[labels] = keys(labels)
		}
		calls()
		for labels, n := range want {
			testkit.Await(t, fmt.Sprint(labels, " grows by ", n), func() bool { return keys(labels)-before[labels] >= n })
		}
		for labels, n := range want {
			if got := keys(labels) - before[labels]; got > n && labels[2] == "read" {
				return fmt.Sprintf("%v: got %v keys, want %v", labels, got, n)
			}
		}
		return ""
	})
}

func TestTop(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startUsers(t, "root", "ann", "eve")
		root := c.as("root", false)
		for _, u := range []client.NewUser{{Name: "root", Grants: may(kv.RoleAdmin, "*")}, {Name: "ann", Grants: may(kv.RoleWrite, "team")}} {
			testkit.Must(t, second(root.AddUser(t.Context(), u)))
		}
		ctx, large := t.Context(), make([]byte, kv.MaxCommandBytes+1000) // two pieces
		secret, team := bucket(t, root, "secret"), bucket(t, root, "team")
		ann := c.as("ann", true, 3) // that node has to ask for the names of buckets
		annTeam, err := ann.Bucket(ctx, "team")
		testkit.Must(t, err)
		tool, err := c.as("n1", false).Bucket(ctx, team.Name())
		testkit.Must(t, err)
		rounds := 0.0
		c.countsTraffic(t, map[[3]string]float64{
			{"bucket", "secret", "write"}: 31, {"bucket", "secret", "read"}: 2, {"bucket", "team", "write"}: 1, {"bucket", "team", "read"}: 4,
			{"user", "ann", "read"}: 3, {"user", "node/n1", "read"}: 1, {"bucket", "other", "read"}: 0,
		}, func() {
			rounds++
			testkit.Must(t, secret.Set(ctx, "large", large))
			testkit.Must(t, secret.SetMany(ctx, somePairs(30, "first")))
			testkit.Must(t, second(secret.Reading(kv.Stale).GetMany(ctx, []string{"large", "large2"})))
			testkit.Must(t, annTeam.Set(ctx, "hot", []byte("12345")))
			testkit.Must(t, second(annTeam.GetMany(ctx, []string{"hot", "cold"})))
			testkit.Must(t, second(tool.GetMany(ctx, []string{"hot"})))
			c.Nodes[1].CountKey("ann", "team", "hot", false, 5)
		})
		complete := func(cl *client.Client) (top kv.Top) { // a busy node may answer too late
			testkit.Await(t, "all nodes report", func() bool {
				top, err = cl.Top(ctx, "", 1)
				testkit.Must(t, err)
				return len(top.Missing) == 0
			})
			return top
		}
		top := complete(root)
		if want := []kv.LargeValue{{Bucket: "secret", Key: "large", User: "root", Bytes: int64(len(large))}}; !slices.Equal(top.Values, want) {
			t.Errorf("root got the values %+v, want %+v", top.Values, want)
		}
		top = complete(ann)
		if want := []kv.LargeValue{{Bucket: "team", Key: "hot", User: "ann", Bytes: 5}}; !slices.Equal(top.Values, want) {
			t.Errorf("ann got the values %+v, want %+v", top.Values, want)
		}
		for _, row := range slices.Concat(top.Buckets, top.Users, top.Keys) { // none if the machine is so busy that they are too old
			if row.User != "ann" || row.Bucket == "secret" || math.Round(row.Reads*top.Seconds) > 8*rounds {
				t.Errorf("ann got %+v", row)
			}
		}
		if top, err := ann.Top(ctx, "secret", 10); err != nil || len(top.Buckets)+len(top.Users)+len(top.Keys)+len(top.Values)+len(top.Cache) > 0 {
			t.Errorf("ann got %+v, %v for a bucket that she may not read", top, err)
		}
		if _, err := c.as("eve", false).Top(ctx, "", 10); !errors.Is(err, kv.ErrAccessDenied) {
			t.Errorf("got %v for an unknown user, want access denied", err)
		}
		c.Stop(2)
		testkit.Eventually(t, func() string {
			if top, err := ann.Top(ctx, "", 1); err != nil || !slices.Equal(top.Missing, []string{"n3"}) {
				return fmt.Sprintf("got %+v, %v, want n3 missing", top, err)
			}
			return ""
		})
	})
}

func TestCacheHitsFollowARenamedBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := startCluster(t, 1)
		cl := c.Client(c.ClientConfig())
		pairs := somePairs(300, "first")
		testkit.Must(t, bucket(t, cl, "before").SetMany(t.Context(), pairs))
		awaitHits := func(name string) {
			b, err := cl.Bucket(t.Context(), name)
			testkit.Must(t, err)
			testkit.Await(t, "hits of "+name, func() bool {
				expect(t, name, b, pairs)
				top, err := cl.Top(t.Context(), name, 1)
				testkit.Must(t, err)
				return len(top.Cache) == 1 && top.Cache[0].Hits > 0
			})
			if c.sum(t, "manykv_bucket_cache_reads_total", "bucket="+name, "result=hit") == 0 {
				t.Errorf("the metrics have no hits of %q", name)
			}
		}
		awaitHits("before")
		testkit.Must(t, cl.RenameBucket(t.Context(), "before", "after"))
		awaitHits("after")
	})
}

func TestSizesHaveABoundedNumberOfSeries(t *testing.T) {
	sizes := []kv.BucketSize{{Name: "other", Keys: 1, Bytes: 1e9}}
	for i := range int64(1000) {
		sizes = append(sizes, kv.BucketSize{Name: fmt.Sprint(i), Keys: 1, Bytes: 100 + i, Quota: 1e6})
	}
	sizes = append(sizes, kv.BucketSize{Name: "tight", Keys: 1, Bytes: 9, Quota: 10})
	got := labelledSizes(sizes)
	if len(got) != 2*traffic.MaxSeries+1 {
		t.Fatalf("got %d series", len(got))
	}
	want := []kv.BucketSize{{Name: "name:other", Keys: 1, Bytes: 1e9}, sizes[1001], {Name: "other", Keys: 902, Bytes: 902*100 + 901*902/2}}
	if some := []kv.BucketSize{got[0], got[traffic.MaxSeries], got[len(got)-1]}; !reflect.DeepEqual(some, want) {
		t.Errorf("got %+v, want %+v", some, want)
	}
}
