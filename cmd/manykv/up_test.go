package main

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/exitcode"
)

// TestFirstMistakesWithALocalCluster checks settings in the environment and wrong ports, which share a cluster to save time.
func TestFirstMistakesWithALocalCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir(), env: []string{"MANYKV_ZONE=rack-7", "MANYKV_NAME=other"}}
	node := strconv.Itoa(takePorts(t, 1))
	http := strconv.Itoa(takePorts(t, 1))
	redis := strconv.Itoa(takePorts(t, 1))
	up := s.background("up", "--nodes", "1", "--port", node, "--http", http, "--redis", redis)
	up.says("The cluster is ready.")
	up.says("of memory together (--memory changes that), and ")
	up.says("They store 1 copy of the data.")
	up.says("ignoring MANYKV_NAME: ")
	up.says("all nodes use MANYKV_ZONE from the environment")
	if got := s.must("", "node", "list"); !strings.Contains(got, "n1") || !strings.Contains(got, "rack-7") {
		t.Errorf("got\n%s\nwant n1 in the zone rack-7", got)
	}
	for zone, want := range map[string]int{"rack-7": 0, "rack-8": 1} {
		elsewhere := &site{t: t, dir: s.dir, env: []string{"MANYKV_ZONE=" + zone}}
		if got := elsewhere.exec("", "bucket", "list").stderr; strings.Count(got, "no node is in the client's zone") != want {
			t.Errorf("in the zone %s: got %q, want %d warnings", zone, got, want)
		}
	}

	http, redis = net.JoinHostPort(loopback, http), net.JoinHostPort(loopback, redis)
	p, stdout, stderr := newProgram("")
	p.lookupEnv = s.lookupConfig
	p.conn.timeoutSet = false
	code := p.run(t.Context(), []string{"bucket", "list", "--addr", http, "--addr", redis})
	says := http + " is an HTTP port; " + redis + " is a Redis port\nhint: " + wrongPortHint
	result{code, stdout.String(), stderr.String()}.mustFail(t, exitcode.Failed, says)
}
