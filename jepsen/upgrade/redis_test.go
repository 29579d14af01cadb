//go:build linux

package upgrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
	"github.com/manykv/manykv/kv"
)

// acceptBatches lets Redis commands span the slots of a spread bucket. It is the release's default.
const acceptBatches = "MANYKV_REDIS_MULTI=batch"

// redis follows the changelog's steps for a Redis database of the release: accept batches, upgrade, and convert it.
func (p *pair) redis(t *testing.T) {
	dir := t.TempDir()
	settings := map[int][]string{0: {acceptBatches}, 1: {acceptBatches}, 2: {acceptBatches}}
	c := formIn(t, testbed.Setup{Program: p.release, Dir: dir, Nodes: nodes, RedisDatabases: "0=redis", NodeEnv: settings})
	config := filepath.Join(dir, "app.toml")
	testkit.Must(t, c.WriteClientConfig(config))
	asking := dial(t, c, testbed.AnyNode)
	var written []string
	// use writes new keys of many slots through each node, and reads all keys so far.
	use := func() {
		t.Helper()
		whole(t, asking)
		for _, node := range c.Nodes {
			mset := []string{"MSET"}
			for _, key := range numbered(fmt.Sprint(len(written), "-"), callerKeys) {
				mset, written = append(mset, key, key), append(written, key)
			}
			_, err := askRedis(t, node, mset...)
			testkit.Must(t, err)
			reply, err := askRedis(t, node, append([]string{"MGET"}, written...)...)
			if got := redisStrings(reply); err != nil || !slices.Equal(got, written) {
				t.Fatalf("MGET via %s: got %q, %v, want %q", node.Name, got, err, written)
			}
		}
	}
	use()
	for _, node := range c.Nodes {
		testkit.Must(t, testbed.Update(node, p.today, false))
		use()
	}
	rise(t, asking, codec.NewestVersion)
	use()

	delete(settings, 0)
	testkit.Must(t, testbed.Update(c.Nodes[0], p.today, false))
	whole(t, asking)
	const convert = "bucket set redis --one-slot"
	if _, err := askRedis(t, c.Nodes[0], append([]string{"DEL"}, written...)...); err == nil || !strings.Contains(err.Error(), convert) {
		t.Fatalf("DEL across slots with default settings: got error %v, want one that names %q", err, convert)
	}
	run(t, p.today, append(strings.Fields(convert), "--config", config)...)
	use()
	for i, node := range c.Nodes {
		if _, err := askRedis(t, node, "RENAME", written[i], written[i+1]); err != nil {
			t.Errorf("RENAME via %s after the conversion: %v", node.Name, err)
		}
	}
}

// askRedis runs a command on a new connection, as soon as a node that has just started accepts it.
func askRedis(t *testing.T, node *testbed.Node, words ...string) (reply any, err error) {
	t.Helper()
	testkit.EventuallyWithin(t, catchUpTime, func() string {
		conn, failed := resp.Dial(t.Context(), resp.Server{Addr: node.Redis, Timeout: testkit.Limit}, kv.MaxValueBytes)
		if failed != nil {
			return failed.Error()
		}
		defer conn.Close()
		if reply, err = conn.Do(words...); err != nil && strings.HasPrefix(err.Error(), "LOADING") {
			return err.Error()
		}
		return ""
	})
	return reply, err
}
