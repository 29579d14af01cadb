package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/host/kube/kubetest"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/sharding"
)

// statefulSet acts like Kubernetes' controller with podManagementPolicy Parallel: it starts missing pods and stops surplus
// ones, all in parallel. A pod is a node in this process with a pod's environment, and its directory persists.
type statefulSet struct {
	t    *testing.T
	api  *kubetest.Server
	dir  string
	port []int
	pods map[int]*runningPod
}

type runningPod struct {
	stop   context.CancelFunc // SIGTERM
	ended  chan struct{}
	code   int // after ended, as the next
	stderr fmt.Stringer
}

func newStatefulSet(t *testing.T, maxPods int) *statefulSet {
	t.Helper()
	s := &statefulSet{t: t, api: kubetest.Start(t), dir: t.TempDir(), pods: make(map[int]*runningPod)}
	for range maxPods {
		s.port = append(s.port, takePorts(t, 1))
	}
	if r := certs(t.Context(), s.api, "--addr", s.addr(0), "--addr", s.addr(1), "--addr", s.addr(2), "--nodes", strconv.Itoa(maxPods)); r.code != 0 {
		t.Fatalf("got %+v", r)
	}
	for _, secret := range []string{"shop-kv-certs", "shop-kv-client"} {
		for name, content := range s.api.Secret(secret) {
			writeFile(t, s.dir, name, content)
		}
	}
	t.Cleanup(func() {
		s.api.Scale("shop-kv", 0)
		s.end(slices.Collect(maps.Keys(s.pods))...)
	})
	return s
}

func (s *statefulSet) addr(i int) string { return fmt.Sprintf("127.0.0.1:%d", s.port[i]) }

// program returns the program as run in a pod.
func (s *statefulSet) program(i int) (p *program, stdout, stderr *bytes.Buffer) {
	name := fmt.Sprintf("shop-kv-%d", i)
	environment := map[string]string{
		"MANYKV_DATA_DIR": filepath.Join(s.dir, "data", name), "MANYKV_LISTEN": s.addr(i),
		"MANYKV_CA_FILE": filepath.Join(s.dir, "ca.crt"), "MANYKV_GOSSIP_KEY_FILE": filepath.Join(s.dir, "gossip.key"),
		"MANYKV_CERT_FILE": filepath.Join(s.dir, name+".crt"), "MANYKV_KEY_FILE": filepath.Join(s.dir, name+".key"),
		"MANYKV_JOIN": strings.Join([]string{s.addr(0), s.addr(1), s.addr(2)}, ","), "MANYKV_BOOTSTRAP_EXPECT": "3",
		"MANYKV_AUTO_JOIN": "true", "MANYKV_STATEFUL_SET": "shop-kv", "MANYKV_SHARDS": "2",
	}
	p, stdout, stderr = newProgram("")
	p.account = s.api.Account
	p.lookupEnv = func(name string) (string, bool) {
		if value, ok := environment[name]; ok {
			return value, true
		}
		return s.api.Env(name)
	}
	return p, stdout, stderr
}

func (s *statefulSet) start(i int) {
	awaitRelease() // waits for the pod's earlier run
	p, _, stderr := s.program(i)
	ctx, stop := context.WithCancel(context.Background())
	pod := &runningPod{stop: stop, ended: make(chan struct{}), stderr: stderr}
	s.pods[i] = pod
	go func() {
		defer close(pod.ended)
		pod.code = p.run(ctx, []string{"server"})
	}()
}

// end stops pods, all in parallel.
func (s *statefulSet) end(ordinals ...int) {
	s.t.Helper()
	for _, i := range ordinals {
		s.pods[i].stop()
	}
	for _, i := range ordinals {
		pod := s.pods[i]
		select {
		case <-pod.ended:
		case <-time.After(testkit.Limit):
			s.t.Fatalf("pod %d has not ended after %v", i, testkit.Limit)
		}
		if pod.code != 0 {
			s.t.Errorf("pod %d: exit code %d\n%s", i, pod.code, pod.stderr)
		}
		delete(s.pods, i)
	}
}

// scale acts like `kubectl scale --replicas`.
func (s *statefulSet) scale(replicas int) {
	s.t.Helper()
	s.api.Scale("shop-kv", replicas)
	var many []int
	for i := range s.port {
		switch _, runs := s.pods[i]; {
		case i < replicas && !runs:
			s.start(i)
		case i >= replicas && runs:
			many = append(many, i)
		}
	}
	s.end(many...)
}

func (s *statefulSet) client() *client.Client {
	s.t.Helper()
	cfg, err := client.LoadConfig(filepath.Join(s.dir, "client.toml"))
	if err != nil {
		s.t.Fatal(err)
	}
	cfg.Timeout = testkit.Limit
	c, err := client.Open(s.t.Context(), cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// settles waits until the cluster consists of the first n pods, and every shard has all its replicas on them.
// It also waits for the automatic splits: smaller shards can be spread more evenly, so a split may make another move
// due, which never happens if the test has stopped the pod that would receive it.
func (s *statefulSet) settles(c *client.Client, n int) {
	s.t.Helper()
	want := make([]sharding.NodeID, n)
	for i := range want {
		want[i] = sharding.NodeID(fmt.Sprintf("shop-kv-%d", i))
	}
	testkit.EventuallyWithin(s.t, 2*testkit.Limit, func() string { // many shards split and move
		m, err := c.Nodes(s.t.Context())
		if err != nil {
			return err.Error()
		}
		if moves := m.Plan(sharding.Situation{}); len(moves) > 0 || m.Moving() != nil || !slices.Equal(m.Active(), want) || len(m.Nodes) != n {
			return fmt.Sprintf("nodes %v, moving %v, next %v", m.Nodes, m.Moves(), moves)
		}
		if m.Splitting() != nil || m.MissingShards() > 0 {
			return fmt.Sprintf("%d shards for %d nodes, splitting %+v", len(m.Groups), n, m.Splitting())
		}
		return ""
	})
}

// TestPodsAreScaled: from three to five and back under load, just by changing the number of replicas; then to 0. On the way
// back the API fails for one pod, which stays a member, because it may have to return. Once the API reports otherwise, the
// other nodes remove it.
func TestPodsAreScaled(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts many nodes")
	}
	t.Parallel()
	s := newStatefulSet(t, 5)
	s.scale(3)
	c := s.client()
	err := c.CreateBucket(t.Context(), "files")
	for errors.Is(err, kv.ErrUnknown) { // a new cluster may change its leaders
		err = c.CreateBucket(t.Context(), "files")
	}
	if err != nil && !errors.Is(err, kv.ErrExists) {
		t.Fatal(err)
	}
	b, err := c.Bucket(t.Context(), "files")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var load sync.WaitGroup
	written := 0
	load.Go(func() {
		for ; ctx.Err() == nil; written++ {
			<-time.After(time.Millisecond) // more load would starve the nodes, which are in this process
			if err := b.Set(t.Context(), strconv.Itoa(written), []byte("value")); err != nil {
				t.Errorf("write %d: %v", written, err)
			}
		}
	})
	s.scale(5)
	s.settles(c, 5)
	listed := func() result { // kubectl exec shop-kv-4 -- /manykv node list
		defer (&site{t: t, dir: s.dir}).enter()() // a directory without .manykv
		p, stdout, stderr := s.program(4)
		return result{p.run(t.Context(), []string{"node", "list"}), stdout.String(), stderr.String()}
	}()
	if listed.code != 0 || strings.Count(listed.stdout, "active") != 5 {
		t.Errorf("node list in a pod: got %+v", listed)
	}
	s.scale(4)
	s.settles(c, 4)
	s.api.Intercept(func(*http.Request) *kubetest.Answer { return &kubetest.Answer{Code: http.StatusForbidden} })
	last := s.pods[3]
	s.scale(3)
	if text := last.stderr.String(); !strings.Contains(text, "the node remains a member of the cluster") || !strings.Contains(text, "forbidden") {
		t.Errorf("it says\n%s", text)
	}
	s.settles(c, 4)
	s.api.Intercept(nil)
	s.settles(c, 3)
	stop()
	load.Wait()

	s.api.Scale("shop-kv", 0) // a pause, which every pod notices at a different time
	for i := range 3 {
		s.end(i)
	}
	s.scale(3)
	s.settles(c, 3)
	for first := 0; first < written; first += 1000 {
		var keys []string
		for i := first; i < min(first+1000, written); i++ {
			keys = append(keys, strconv.Itoa(i))
		}
		if pairs, err := b.GetMany(t.Context(), keys); err != nil || slices.Contains(pairs, (*kv.Pair)(nil)) {
			t.Fatalf("acknowledged writes are missing, or %v", err)
		}
	}
	t.Logf("%d writes", written)
}

func TestAPodMustBeTheStatefulSets(t *testing.T) {
	s := newStatefulSet(t, 3)
	file := func(name string) string { return filepath.Join(s.dir, name) }
	args := []string{
		"server", "--data-dir", file("data"), "--listen", s.addr(0), "--ca-file", file("ca.crt"), "--cert-file", file("shop-kv-0.crt"),
		"--key-file", file("shop-kv-0.key"), "--gossip-key-file", file("gossip.key"), "--stateful-set",
	}
	runHere(t, nil, append(args, "shop")...).mustFail(t, exitcode.Failed, "stateful_set shop: the node is called shop-kv-0, want the name of its pod, such as shop-0")
	runHere(t, nil, append(args, "shop-kv")...).mustFail(t, exitcode.Failed, "stateful_set shop-kv: not running in a Kubernetes pod")
	runHere(t, nil, append(args, "shop-kv", "--cert-file", file("shop-kv-3.crt"))...).mustFail(t, exitcode.Failed, "shop-kv-3.crt: no such file or directory\nhint: the Secret has no certificate for this pod")
	if _, err := os.Stat(file("data")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got a data directory, want nothing opened: %v", err)
	}
}
