package main

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/cmd/internal/server"
	"github.com/manykv/manykv/internal/host/kube/kubetest"
	"github.com/manykv/manykv/internal/testkit"
)

// container is a container of the Helm chart; `make manifests` updates testdata/pods.json.
type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct {
			FieldRef struct{ FieldPath string }
		}
	}
}

// chartPods runs them with a fake API server, loopback addresses, and directories instead of volumes.
type chartPods struct {
	t    *testing.T
	api  *kubetest.Server
	dir  string
	port []string // each node's port, for UDP and TCP
}

func (c *chartPods) at(i int) string { return net.JoinHostPort(loopback, c.port[i]) }

// run runs a container of the i-th pod.
func (c *chartPods) run(ctx context.Context, i int, of container) result {
	name := "manykv-" + strconv.Itoa(i)
	kubernetes := map[string]string{
		"metadata.name": name, "metadata.namespace": kubetest.Namespace, "status.podIP": loopback,
		"metadata.labels['topology.kubernetes.io/zone']": "zone-" + strconv.Itoa(i),
	}
	here := strings.NewReplacer(
		"manykv-headless:7400", strings.Join([]string{c.at(0), c.at(1), c.at(2)}, ","), "manykv."+kubetest.Namespace+".svc:7400", c.at(i),
		"["+loopback+"]:7400", c.at(i), ":7400", c.at(i), ":9400", c.at(i),
		"/data", filepath.Join(c.dir, name), "/certs/", c.dir+"/manykv-certs/", "/client/", c.dir+"/manykv-client/", "/batch/..data", c.dir+"/batch",
	)
	environment := make(map[string]string)
	var expand []string
	for _, e := range of.Env {
		value := strings.NewReplacer(expand...).Replace(e.Value)
		if from := e.ValueFrom; value == "" {
			value = kubernetes[from.FieldRef.FieldPath]
		}
		if value == "" {
			c.t.Errorf("%s is empty", e.Name)
		}
		if strings.HasPrefix(e.Name, "MANYKV_") && !slices.ContainsFunc(server.Settings(), func(s server.Setting) bool { return s.Variable() == e.Name }) {
			c.t.Errorf("%s is no setting", e.Name)
		}
		expand = append(expand, "$("+e.Name+")", value)
		environment[e.Name] = here.Replace(value)
	}
	p, stdout, stderr := newProgram("")
	p.account = c.api.Account
	p.lookupEnv = func(name string) (string, bool) {
		if value, ok := environment[name]; ok {
			return value, true
		}
		return c.api.Env(name)
	}
	var args []string
	for _, arg := range of.Args {
		args = append(args, here.Replace(strings.NewReplacer(expand...).Replace(arg)))
	}
	code := p.run(ctx, args)
	return result{code, stdout.String(), stderr.String()}
}

// TestPodsOfTheChart creates certificates, starts three nodes, and writes and reads a batch, all with the Helm chart's commands.
func TestPodsOfTheChart(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	b, err := os.ReadFile(inRepository("cmd/manykv/testdata/pods.json"))
	if err != nil {
		t.Fatal(err)
	}
	var containers struct{ Certificates, Nodes, Test []container }
	if err := json.Unmarshal(b, &containers); err != nil {
		t.Fatal(err)
	}
	c := &chartPods{t: t, api: kubetest.Start(t), dir: t.TempDir()}
	for range 3 {
		c.port = append(c.port, strconv.Itoa(takePorts(t, 1)))
	}
	c.api.Scale("manykv", 3)
	if r := c.run(t.Context(), 0, containers.Certificates[0]); r.code != 0 {
		t.Fatalf("certificates: got %+v", r)
	}
	for _, secret := range []string{"manykv-certs", "manykv-client"} {
		for name, content := range c.api.Secret(secret) {
			writeFile(t, filepath.Join(c.dir, secret), name, content)
		}
	}

	ctx, stop := context.WithCancel(t.Context())
	var nodes sync.WaitGroup
	defer nodes.Wait()
	defer stop()
	for i := range 3 {
		nodes.Go(func() {
			if r := c.run(ctx, i, containers.Nodes[0]); r.code != 0 {
				t.Errorf("node %d: exit code %d\n%s", i, r.code, r.stderr)
			}
		})
	}
	for i := range 3 {
		ready(t, "http://"+c.at(i)+"/readyz")
	}
	withoutLocalCluster := &site{t: t, dir: c.dir}
	defer withoutLocalCluster.enter()()
	typed := container{Args: []string{"status", "--wait", testkit.Limit.String()}, Env: containers.Nodes[0].Env} // by kubectl exec
	if r := c.run(t.Context(), 1, typed); r.code != 0 {
		t.Errorf("%v: got %+v", typed.Args, r)
	}
	writeFile(t, c.dir, "batch/name", []byte("manykv-test"))
	for _, of := range containers.Test {
		if r := c.run(t.Context(), 0, of); r.code != 0 {
			t.Errorf("%v: got %+v", of.Args, r)
		}
	}
	knownMetrics(t, "http://"+c.at(0)+"/metrics")
}

func ready(t *testing.T, url string) {
	t.Helper()
	testkit.Eventually(t, func() string {
		answer, err := http.Get(url)
		if err != nil {
			return err.Error()
		}
		_ = answer.Body.Close()
		if answer.StatusCode != http.StatusOK {
			return url + ": " + answer.Status
		}
		return ""
	})
}

var metricName = regexp.MustCompile(`\bmanykv_[a-z_]+`)

// followerPrefix begins the metrics that a follower has instead of a node.
const followerPrefix = "manykv_backup_"

// knownMetrics checks that a node has the metrics used by the chart's alerts and dashboard.
func knownMetrics(t *testing.T, url string) {
	t.Helper()
	_, text := fetch(t, url)
	for _, file := range []string{"templates/prometheusrule.yaml", "dashboards/manykv.json"} {
		b, err := os.ReadFile(inRepository("deploy/helm/manykv/" + file))
		if err != nil {
			t.Fatal(err)
		}
		names := metricName.FindAllString(string(b), -1)
		if len(names) == 0 {
			t.Errorf("%s asks for nothing", file)
		}
		for _, name := range names {
			if !strings.HasPrefix(name, followerPrefix) && !strings.Contains(text, "\n"+name+"{") && !strings.Contains(text, "\n"+name+" ") {
				t.Errorf("%s asks for %s, which no node has", file, name)
			}
		}
	}
}
