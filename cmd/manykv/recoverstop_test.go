package main

import (
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/sharding"
)

var seeded = flag.Bool("seeded", false, "the tests were built with the patches of jepsen/seededbug")

func TestParseStops(t *testing.T) {
	t.Parallel()
	got, err := parseStops([]string{"0:7", "3:1500", "0:7"})
	if want := map[sharding.Shard]uint64{0: 7, 3: 1500}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for _, text := range []string{"", "3", "3:", ":5", "3:1", "-1:5", "1025:5", "3:5:6", "a:b"} {
		if _, err := parseStops([]string{text}); err == nil || !strings.Contains(err.Error(), "want SHARD:INDEX") {
			t.Errorf("%q: got %v, want the form of the value", text, err)
		}
	}
	if _, err := parseStops([]string{"3:9", "3:5"}); err == nil || !strings.Contains(err.Error(), "keep only 3:5") {
		t.Errorf("two stops of a shard: got %v, want the advice to keep the earlier one", err)
	}
}

// TestRecoveryFromAPoisonedEntry: a bug ends every node that applies one entry, at every start. The operator
// follows the messages, with the same faulty program.
func TestRecoveryFromAPoisonedEntry(t *testing.T) {
	if !*seeded {
		t.Skip("needs a seeded bug: make sim-mutants")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), apart: true, env: []string{"MANYKV_MUTANT=poison-key"}}
	up := s.background("up", "--port", fmt.Sprint(takePorts(t, 3)))
	up.says("The cluster is ready.")
	keys, pairs := numberedPairs(200)
	s.must("", append([]string{"set-many", "files", "--create"}, pairs...)...)
	want := s.must("", append([]string{"get-many", "files"}, keys...)...)
	up.ends(syscall.SIGTERM)

	// The stores now have the first pairs, and only the logs will have the later ones.
	dirs := []string{filepath.Join(defaultDir, "n1"), filepath.Join(defaultDir, "n2"), filepath.Join(defaultDir, "n3")}
	start := func() (nodes []*process) {
		for _, dir := range dirs {
			nodes = append(nodes, s.background("server", "--config", dir+".toml"))
		}
		return nodes
	}
	nodes := start()
	s.must("", "status", "--wait", testkit.Limit.String())
	s.must("", append([]string{"set-many", "later", "--create"}, pairs...)...)
	s.background("set", "later", "poison", "x")
	stop := awaitDeaths(t, nodes)
	if again := awaitDeaths(t, start()); again != stop {
		t.Fatalf("the nodes died in %s, and then in %s", stop, again)
	}

	recoverAll := append([]string{"recover", "--yes", "--node", fmt.Sprintf("n1=%s:%d", loopback, takePorts(t, 1))}, dirs...)
	r := s.run("", append(recoverAll, "--out", "failed")...)
	if r.code != exitcode.Failed || !strings.Contains(r.stderr, "leave it out with --stop-before "+stop) {
		t.Errorf("without the flag, got exit code %d and\n%s\nwant a failure that suggests it", r.code, r.stderr)
	}
	r = s.run("", append(recoverAll, "--out", "new", "--stop-before", stop)...)
	shard, index, _ := strings.Cut(stop, ":")
	for _, text := range []string{r.stdout, r.stderr} { // the plan and the result
		for _, part := range []string{"LEFT OUT of shard " + shard + ": everything from entry " + index, " set\n", "later", `"poison"`, "MISSING"} {
			if r.code != 0 || !strings.Contains(text, part) || strings.Contains(text, "start these nodes again") {
				t.Fatalf("got exit code %d and\n%s%s\nwant %q in both, and no advice to start the old nodes", r.code, r.stdout, r.stderr, part)
			}
		}
	}
	inspect := regexp.MustCompile(`manykv (debug log .*)`).FindStringSubmatch(r.stdout)[1]
	if got := s.must("", strings.Fields(inspect)...); !strings.Contains(got, `"key":"poison"`) {
		t.Errorf("%s printed\n%s\nwithout the key", inspect, got)
	}

	s.background("server", "--config", "new/n1.toml")
	s.must("", "status", "--config", "new/client.toml", "--wait", testkit.Limit.String())
	for _, bucket := range []string{"files", "later"} {
		if got := s.must("", append([]string{"get-many", bucket, "--config", "new/client.toml"}, keys...)...); got != want {
			t.Errorf("the bucket %s has\n%s\nwant\n%s", bucket, got, want)
		}
	}
	s.run("", "get", "later", "poison", "--config", "new/client.toml").mustFail(t, exitcode.Failed, "not found")
	s.must("", "set", "later", "antidote", "x", "--config", "new/client.toml")
}

// numberedPairs returns keys, and the arguments that set them.
func numberedPairs(n int) (keys, pairs []string) {
	for i := range n {
		keys, pairs = append(keys, fmt.Sprint("key-", i)), append(pairs, fmt.Sprintf("key-%d=%d", i, i))
	}
	return keys, pairs
}

// awaitDeaths waits until a majority of three nodes has died in a set, kills the last one, and returns the
// SHARD:INDEX that they named. The last one may never learn that the entry is committed.
func awaitDeaths(t *testing.T, nodes []*process) (stop string) {
	t.Helper()
	named := regexp.MustCompile(`shard (\d+): entry (\d+) \((?:set|bundle)\): panic: .* --stop-before (\d+:\d+)`)
	testkit.Eventually(t, func() string {
		dead := 0
		for _, n := range nodes {
			select {
			case <-n.exited:
				text, _ := n.out.read()
				found := named.FindStringSubmatch(text)
				if len(found) < 4 || found[1]+":"+found[2] != found[3] {
					t.Fatalf("a node ended without naming the entry:\n%s", text)
				}
				dead, stop = dead+1, found[3]
			default:
			}
		}
		if dead < 2 {
			return fmt.Sprintf("%d nodes have died, want 2 or 3", dead)
		}
		return ""
	})
	for _, n := range nodes {
		_ = n.cmd.Process.Kill() // it may have ended
		n.wait()
	}
	return stop
}
