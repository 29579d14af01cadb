package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/manykv/manykv/cluster"
	"github.com/manykv/manykv/cluster/testcluster"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/pki"
)

// startTime is far more than a node needs on a busy machine.
const startTime = testkit.Limit

// node is the current test's cluster of one node, or nil. A test in virtual time has its own process, and the others
// don't run in parallel.
var node *testNode

type testNode struct {
	*cluster.Node
	dir string
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// startNode starts the node, and closes it when the test ends.
func startNode(t testing.TB) {
	t.Helper()
	c := testcluster.In(t, cluster.Open, t.TempDir())
	c.Start(c.Add(testcluster.Configure[cluster.Config](t, c.Dir, []string{testcluster.AnyPort}, "127.0.0.1")[0]))
	testkit.Must(t, pki.IssueClient(testcluster.Certs(c.Dir), "app"))
	node = &testNode{c.Nodes[0], c.Dir}
	t.Cleanup(func() { node = nil })

	testcluster.AwaitReady(t, node.Node)
	testkit.Eventually(t, func() string { // hash tags need the format version that follows the founding
		ctx, cancel := context.WithTimeout(t.Context(), startTime)
		defer cancel()
		if err := node.Coordinator().CreateBucketWith(ctx, "tagged", kv.BucketOptions{HashTags: true}); err != nil {
			return err.Error()
		}
		return ""
	})
}

// store returns the store of the node.
func store(t testing.TB) httpapi.Store {
	t.Helper()
	if node == nil {
		startNode(t)
	}
	return httpapi.Over(node.Coordinator())
}

// site is a test server.
type site struct {
	t   testing.TB
	url string
}

// serve starts a server.
func serve(t testing.TB, cfg httpapi.Config) *site {
	t.Helper()
	s, _ := open(t, cfg)
	return s
}

func open(t testing.TB, cfg httpapi.Config) (*site, *httpapi.Handler) {
	t.Helper()
	h, err := httpapi.New(cfg)
	testkit.Must(t, err)
	s := virtual.NewServer(t, h)
	s.Start()
	receiptsOf.Store(cfg.Store.Receipts, t)
	t.Cleanup(func() {
		receiptsOf.Delete(cfg.Store.Receipts)
		h.Close()
		s.Close()
	})
	return &site{t, s.URL}, h
}

// withBucket starts a server on the node with a new bucket, and returns its URL.
func withBucket(t testing.TB) (s *site, bucket string) {
	t.Helper()
	s = serve(t, apiOf(t))
	return s, newBucket(t)
}

// newBucket creates a bucket for a test, and returns its path.
func newBucket(t testing.TB) string {
	testkit.Must(t, node.Coordinator().CreateBucket(t.Context(), t.Name()))
	return "/v1/buckets/" + t.Name()
}

// answered is a response with its body.
type answered struct {
	*http.Response
	body string
}

// ask sends a request. A header is "Name: value".
func (s *site) ask(method, path, body string, headers ...string) answered {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.url, strings.NewReader(body))
	testkit.Must(s.t, err)
	// Keep the path as it is, like curl --path-as-is.
	r.URL.Opaque = "//" + r.URL.Host + path
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		if name != "" {
			r.Header.Add(name, value)
		}
		if name == "Host" {
			r.Host = value
		}
	}
	answer, err := http.DefaultTransport.RoundTrip(r)
	testkit.Must(s.t, err)
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	testkit.Must(s.t, err)
	return answered{answer, string(b)}
}

// expect sends a request and checks the response's status and body. In want, "…" stands for the rest of the body; for
// an error, want is a part of it.
func (s *site) expect(method, path, body string, status int, want string, headers ...string) answered {
	s.t.Helper()
	a := s.ask(method, path, body, headers...)
	same := a.body == want
	if begin, ok := strings.CutSuffix(want, "…"); ok {
		same = strings.HasPrefix(a.body, begin)
	}
	if status >= http.StatusBadRequest && method != http.MethodHead {
		same = strings.Contains(a.body, want) && a.Header.Get("Content-Type") == "application/problem+json"
	}
	if a.StatusCode != status || !same {
		s.t.Errorf("%s %s %.60q %q\ngot  %d %.300q\nwant %d %.300q", method, path, body, headers, a.StatusCode, a.body, status, want)
	}
	return a
}

// apiOf returns the configuration of a server on the node, with a timeout that a busy machine does not reach.
func apiOf(t testing.TB) httpapi.Config { return httpapi.Config{Store: store(t), Timeout: startTime} }
