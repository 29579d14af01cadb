package transport

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/internal/freeport"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
	"github.com/manykv/manykv/transport/pki"
)

// carrier is the carrier with which the processes in tests dial.
var carrier = flag.String("carrier", string(CarrierAuto), "auto, tcp or quic")

func TestMain(m *testing.M) {
	maxReopenTime, portEvery = time.Second, 50*time.Millisecond
	goleak.VerifyTestMain(m)
}

// byQUIC skips a test whose other program or network supports only QUIC.
func byQUIC(t *testing.T) {
	t.Helper()
	if *carrier == string(CarrierTCP) {
		t.Skip("only by QUIC")
	}
}

// byTCP skips a test that needs nodes that listen on TCP.
func byTCP(t *testing.T) {
	t.Helper()
	if *carrier == string(CarrierQUIC) {
		t.Skip("only by TCP")
	}
}

// testWait is far longer than anything here takes: reaching it is a failure, not a measurement.
const testWait = testkit.Limit

func testContext(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testWait)
	t.Cleanup(cancel)
	return ctx
}

// testCluster holds a cluster's certificates and the addresses of its nodes.
type testCluster struct {
	t       testing.TB
	dir     string
	carrier Carrier

	mu    sync.Mutex
	where map[string]string
}

func newCluster(t testing.TB, cluster string) *testCluster {
	t.Helper()
	dir := t.TempDir()
	testkit.Must(t, pki.NewCA(dir, cluster))
	return &testCluster{t: t, dir: dir, carrier: Carrier(*carrier), where: make(map[string]string)}
}

// newSteadyCluster is for tests that count connections, or need them to last. Its processes use one
// carrier: with both, QUIC overtakes a slow attempt over TCP, and is replaced by TCP a second later.
func newSteadyCluster(t testing.TB, cluster string) *testCluster {
	t.Helper()
	w := newCluster(t, cluster)
	if w.carrier == CarrierAuto {
		w.carrier = CarrierTCP
	}
	return w
}

func (w *testCluster) resolve(node string) (string, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	addr, ok := w.where[node]
	return addr, ok
}

func (w *testCluster) setAddr(node, addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.where[node] = addr
}

// config returns the configuration of a process with its own certificate, which is made on first
// use.
func (w *testCluster) config(name string, role certs.Role) Config {
	w.t.Helper()
	cert := filepath.Join(w.dir, name+".crt")
	issue := func(dir, name string) error { return pki.IssueNode(dir, name, nil) }
	if role == certs.RoleClient {
		issue = pki.IssueClient
	}
	if err := issue(w.dir, name); err != nil && !strings.Contains(err.Error(), "exist") {
		w.t.Fatal(err)
	}
	listen := []string{"127.0.0.1:0"}
	if role == certs.RoleNode { // a node may be restarted at its address
		var err error
		listen, err = freeport.Addrs(1)
		testkit.Must(w.t, err)
	}
	return Config{
		Listen:   listen[0],
		Carrier:  w.carrier,
		CAFile:   filepath.Join(w.dir, "ca.crt"),
		CertFile: cert,
		KeyFile:  filepath.Join(w.dir, name+".key"),
		Accept:   role == certs.RoleNode,
		Resolve:  w.resolve,
		Handle:   echo,
	}
}

// anyMethod is the method of requests whose handler does not look at it.
const anyMethod = 1

func echo(_ context.Context, _ certs.Identity, _ byte, req []byte) ([]byte, error) { return req, nil }

// open starts a process and registers it as a node if it is one.
func (w *testCluster) open(name string, role certs.Role, change ...func(*Config)) *Transport {
	w.t.Helper()
	cfg := w.config(name, role)
	for _, f := range change {
		f(&cfg)
	}
	t, err := Open(cfg)
	testkit.Must(w.t, err)
	w.t.Cleanup(func() { testkit.Must(w.t, t.Close()) })
	if role == certs.RoleNode {
		w.setAddr(name, t.Addr().String())
	}
	return t
}

// connected returns how often a process has connected. Failed attempts, as on a busy machine, do
// not count.
func (s Stats) connected() uint64 { return s.Dials - s.DialFailures }

func (w *testCluster) node(name string, change ...func(*Config)) *Transport {
	w.t.Helper()
	return w.open(name, certs.RoleNode, change...)
}

func (w *testCluster) client(name string, change ...func(*Config)) *Transport {
	w.t.Helper()
	return w.open(name, certs.RoleClient, change...)
}

// fill returns n bytes that differ by position, so that lost or repeated pieces are noticed.
func fill(n int) []byte {
	b := make([]byte, 0, n+8)
	for i := uint64(1); len(b) < n; i++ {
		b = binary.LittleEndian.AppendUint64(b, i*0x9e3779b97f4a7c15)
	}
	return b[:n]
}

// logLines collects what a transport logs.
type logLines struct {
	mu    sync.Mutex
	lines []string
}

func (l *logLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

func (l *logLines) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// await waits for a line that contains all the words.
func (l *logLines) await(t *testing.T, words ...string) {
	t.Helper()
	testkit.Eventually(t, func() string {
		l.mu.Lock()
		defer l.mu.Unlock()
		if slices.ContainsFunc(l.lines, func(line string) bool { return containsAll(line, words) }) {
			return ""
		}
		return fmt.Sprintf("no log line with %q in %q", words, l.lines)
	})
}

func containsAll(s string, words []string) bool {
	for _, w := range words {
		if !strings.Contains(s, w) {
			return false
		}
	}
	return true
}

// quickly expects a scenario to take no longer than limit, by its own measurement, in one of several
// attempts. A busy machine delays some attempts; waiting for the wrong event delays all.
func quickly(t *testing.T, limit time.Duration, scenario func(t *testing.T) time.Duration) {
	t.Helper()
	var took []time.Duration
	for range 30 {
		last := scenario(t)
		if last <= limit {
			return
		}
		took = append(took, last)
	}
	t.Errorf("it took %v, want %v at most once", took, limit)
}

func receive[T any](t *testing.T, what string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(testWait):
		t.Fatalf("not within %s: %s", testWait, what)
		panic(fmt.Sprint("unreachable: ", what))
	}
}

// Forget closes the connections to a node, as if its address had changed.
func (t *Transport) Forget(node string) {
	t.mu.Lock()
	links := t.linksTo(node)
	maps.DeleteFunc(t.links, func(key linkKey, _ *link) bool { return key.node == node })
	t.mu.Unlock()
	for _, l := range links {
		l.close(codeForgotten, "address changed")
	}
}

// credentials returns the credentials of a process without starting it.
func (w *testCluster) credentials(name string, role certs.Role) *certs.Credentials {
	w.t.Helper()
	cfg := w.config(name, role)
	store, err := certs.Load(certs.Files(cfg.CAFile, cfg.CertFile, cfg.KeyFile), nil, nil)
	testkit.Must(w.t, err)
	return store.Current()
}

// alsoTrust returns an option that makes a process also trust the CA of another cluster.
func (w *testCluster) alsoTrust(other *testCluster) func(*Config) {
	w.t.Helper()
	var both []byte
	for _, dir := range []string{w.dir, other.dir} {
		ca, err := os.ReadFile(filepath.Join(dir, "ca.crt"))
		testkit.Must(w.t, err)
		both = append(both, ca...)
	}
	file := filepath.Join(w.t.TempDir(), "both.crt")
	testkit.Must(w.t, os.WriteFile(file, both, 0o600))
	return func(c *Config) { c.CAFile = file }
}
