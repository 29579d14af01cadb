package gateways

import (
	"bufio"
	"fmt"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	"github.com/manykv/manykv/coordinator/fault"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/gateway/redis"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// This test runs in real time, because computing takes no virtual time, and so no call would be slow.
func TestEveryInterfaceLogsSlowAndRefusedCalls(t *testing.T) {
	for message, slowCall := range map[string]time.Duration{"slow call": time.Nanosecond, "refused call": -1} {
		t.Run(message, func(t *testing.T) {
			t.Parallel()
			ctx, faults := t.Context(), fault.NewInjector()
			t.Cleanup(faults.Close)
			c := testcluster.StartSingle(t, cluster.Open, func(_ int, cfg *cluster.Config) { cfg.SlowCall, cfg.Faults = slowCall, faults })
			node, cfg := c.Nodes[0], c.ClientConfigAt(c.Nodes[0].Addr())
			admin := c.Client(cfg)
			direct, err := admin.EnsureBucket(ctx, "redis", kv.BucketOptions{})
			testkit.Must(t, err)
			all := kv.Grants{{Role: kv.RoleAdmin, Bucket: kv.AllBuckets}}
			_, err = admin.AddUser(ctx, client.NewUser{Name: "client", Grants: all})
			testkit.Must(t, err)
			secret, err := admin.AddUser(ctx, client.NewUser{Name: "ann", Grants: all, Secret: true})
			testkit.Must(t, err)
			cfg.Through = true
			through, err := c.Client(cfg).Bucket(ctx, "redis")
			testkit.Must(t, err)
			api, err := NewAPI(node, httpapi.Config{})
			testkit.Must(t, err)
			defer api.Close()
			l, err := net.Listen("tcp", "127.0.0.1:0")
			testkit.Must(t, err)
			server, err := OpenRedis(node, redis.Config{}, kv.Linearizable, l, "")
			testkit.Must(t, err)
			defer server.Close()
			conn, err := net.Dial("tcp", l.Addr().String())
			testkit.Must(t, err)
			defer conn.Close()
			replies := bufio.NewScanner(conn)
			command := func(text string) {
				fmt.Fprint(conn, text, "\r\n")
				replies.Scan()
			}
			command("AUTH ann " + secret)
			send := func(method, path, body string) {
				r := httptest.NewRequest(method, "/v1/buckets/redis"+path, strings.NewReader(body))
				r.Header.Set("Authorization", "Bearer "+secret)
				api.ServeHTTP(httptest.NewRecorder(), r)
			}
			faults.Change(func(s *fault.State) { s.DisksFull = slowCall < 0 })

			_, id := direct.ID()
			shard := fmt.Sprintf(" shards=%d ", node.Coordinator().Map().ShardOfKey(id, "private"))
			for _, call := range []struct {
				do   func()
				want []string
			}{
				{func() { direct.Set(ctx, "private", nil) }, []string{"interface=native operation=set-many bucket=redis user=client address=127.0.0.1:", shard}},
				{func() { through.Set(ctx, "private", nil) }, []string{"interface=through operation=set-many bucket=redis user=client address=127.0.0.1:", shard}},
				{func() { command("SET private 1") }, []string{"interface=redis operation=set bucket=redis user=ann address=" + conn.LocalAddr().String(), shard}},
				{func() { send("PUT", "/keys/private", "1") }, []string{"interface=http operation=set bucket=redis user=ann address=192.0.2.1:1234", shard}},
				{func() { send("POST", ":set-many", `[{"key":"private","value":"1"}]`) }, []string{"interface=http operation=setMany bucket=redis user=ann "}},
			} {
				testkit.Eventually(t, func() string { // earlier calls may have used up the limit
					call.do()
					for _, line := range c.Logs[0].Lines(call.want[0]) {
						if strings.Contains(line, message) && strings.Contains(line, call.want[len(call.want)-1]) {
							return ""
						}
					}
					return fmt.Sprintf("no %q has %q: %q", message, call.want, c.Logs[0].Lines(message))
				})
			}
			if got := c.Logs[0].Lines("private"); len(got) > 0 {
				t.Errorf("the log has a key: %q", got)
			}
		})
	}
}
