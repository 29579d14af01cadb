//go:build linux

package upgrade

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/codec"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/jepsen/testbed"
)

const (
	// lanes is the number of shards with which this version founds the cluster.
	lanes = 2
	// grownShards is the number that it has by itself with a fourth node.
	grownShards = 4
)

// splitShards has a cluster of this version grow and split its shards underneath the release's programs.
func (p *pair) splitShards(t *testing.T) {
	const shards = 24
	app := build(t, p.release, "app")
	c, config := p.form(t, p.today)
	asking, spare := dial(t, c, testbed.AnyNode), c.Spares[0]
	rise(t, asking, codec.NewestVersion)
	load := startLoad(t, c, app, config)
	load.await(someWrites)
	testkit.Must(t, spare.Start())
	addNode(t, p.release, spare, config)
	for n := grownShards; n < shards; n++ {
		splitWidest(t, asking, n)
	}
	run(t, p.today, "status", "--wait", "1m", "--config", config)
	if m, err := asking.Nodes(t.Context()); err != nil || len(m.Groups) != shards || m.LaneCount() != lanes {
		t.Fatalf("the map is %+v, %v, want %d shards on %d lanes", m, err, shards, lanes)
	}
	p.watchSplit(t, config)
	p.backupSplit(t, config)
	run(t, p.release, "node", "remove", spare.Name, "--config", config)
	load.await(someWrites)
	load.end()
	useCommands(t, p.release, config, "commands")
	whole(t, asking)
}

// addNode adds a node that is starting with a version's command.
func addNode(t *testing.T, version testbed.Program, node *testbed.Node, config string, flags ...string) {
	t.Helper()
	testkit.EventuallyWithin(t, catchUpTime, func() string {
		out, code := try(t, version, append([]string{"node", "add", node.Addr, "--config", config}, flags...)...)
		if code == 0 {
			return ""
		}
		failure := fmt.Sprintf("%v: node add: exit code %d\n%s", version, code, out)
		if !strings.Contains(out, "no node answers at") {
			t.Fatal(failure)
		}
		return failure
	})
}

// splitWidest waits until a cluster has n shards, and begins to split the widest.
func splitWidest(t *testing.T, asking *client.Client, n int) {
	t.Helper()
	testkit.EventuallyWithin(t, catchUpTime, func() string {
		m, err := asking.Nodes(t.Context())
		if err == nil && (len(m.Groups) > n || len(m.Groups) == n && m.Splitting() != nil) {
			return ""
		}
		if err == nil && len(m.Groups) == n {
			widest, _ := m.Widest()
			_, err = asking.SplitShard(t.Context(), widest) // refused while it moves
			if err == nil {
				return "" // the next map may not show the split yet
			}
		}
		return fmt.Sprintf("the cluster does not get more than %d shards: %v", n, err)
	})
}

// watchedKeys is how many keys watchSplit changes: some in each shard.
const watchedKeys = 200

// setRound sets all keys that are watched.
func (p *pair) setRound(t *testing.T, config string, round int) {
	t.Helper()
	args := []string{"set-many", "watched", "--create", "--config", config}
	for i := range watchedKeys {
		args = append(args, fmt.Sprintf("%03d=%d", i, round))
	}
	run(t, p.release, args...)
}

// watchSplit watches a bucket with the release's command, which is stopped and resumed, directly and
// through a node.
func (p *pair) watchSplit(t *testing.T, config string) {
	p.setRound(t, config, 0)
	for _, through := range []string{"--through=false", "--through"} {
		token := p.watch(t, config, 0, "--present", through)
		p.setRound(t, config, 1) // while nobody watches
		token = p.watch(t, config, 1, "--from", token, through)
		for round := range 3 {
			p.setRound(t, config, 2+round)
		}
		p.watch(t, config, 4, "--from", token, through)
		p.setRound(t, config, 0)
	}
}

// watch runs the release's watch until it has reported a round of all keys, each with increasing
// values, and returns the last token. A watch that resumes must not begin again with all pairs.
func (p *pair) watch(t *testing.T, config string, round int, flags ...string) (token string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), commandTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, p.release.Path, append([]string{"watch", "watched", "--config", config}, flags...)...)
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	resets, last := 0, make(map[string]int)
	lines := bufio.NewScanner(out)
	for left := watchedKeys; (left > 0 || token == "") && lines.Scan(); {
		var e struct{ Event, Key, Value, Token string }
		testkit.Must(t, json.Unmarshal(lines.Bytes(), &e))
		token = e.Token
		switch e.Event {
		case "reset":
			resets++
		case "set":
			value, err := strconv.Atoi(e.Value)
			testkit.Must(t, err)
			before, seen := last[e.Key]
			if seen && value < before {
				t.Errorf("%v: watch %q: key %s is %d after %d", p.release, flags, e.Key, value, before)
			}
			if value == round && (!seen || before < round) {
				left--
			}
			last[e.Key] = value
		}
	}
	testkit.Must(t, cmd.Process.Signal(syscall.SIGINT))
	_ = cmd.Wait() // its exit code says that it was interrupted
	want := 0
	if slices.Contains(flags, "--present") {
		want = 1
	}
	if len(last) != watchedKeys || resets != want || ctx.Err() != nil {
		t.Fatalf("%v: watch %q: %d keys and %d resets, want %d and %d (%v)", p.release, flags, len(last), resets, watchedKeys, want, ctx.Err())
	}
	return token
}

// backupSplit makes a backup and restores the bucket of watchSplit from it, with the release's commands.
func (p *pair) backupSplit(t *testing.T, config string) {
	file := filepath.Join(t.TempDir(), "backup")
	run(t, p.release, "backup", file, "--verify", "--config", config)
	run(t, p.release, "restore", file, "--bucket", "watched", "--as", "restored", "--config", config)
	var exported []string
	for _, bucket := range []string{"watched", "restored"} {
		to := filepath.Join(t.TempDir(), bucket)
		run(t, p.release, "export", bucket, to, "--config", config)
		text, err := os.ReadFile(to)
		testkit.Must(t, err)
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		slices.Sort(lines)
		exported = append(exported, strings.Join(lines, "\n"))
	}
	if n := strings.Count(exported[0], "\n") + 1; exported[0] != exported[1] || n != watchedKeys {
		t.Errorf("%v: a bucket of %d pairs, want %d, is restored as\n%s", p.release, n, watchedKeys, exported[1])
	}
}
