package console_test

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/gateway/console"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/kv"
)

const secret = "mkv_ann"

// reader is the access of a user who may read one bucket; "" may read nothing.
type reader string

func (r reader) May(role kv.Role, bucket string) bool {
	return role == kv.RoleRead && r != "" && bucket == string(r)
}

func (reader) User() string { return "ann" }

func (r reader) Needs(role kv.Role, bucket string) error {
	if r.May(role, bucket) {
		return nil
	}
	return kv.ErrAccessDenied
}

// newConsole returns the console of a cluster, optionally with users.
func newConsole(t *testing.T, users bool, cluster console.Cluster, buckets ...string) *console.Handler {
	t.Helper()
	return console.New(newConfig(t, users, cluster, buckets...))
}

func newConfig(t *testing.T, users bool, cluster console.Cluster, buckets ...string) console.Config {
	t.Helper()
	var cfg httpapi.Config
	if users {
		cfg.Anonymous = reader("")
		cfg.Authenticate = func(_ context.Context, given string) (httpapi.Access, error) {
			if given != secret {
				return nil, kv.ErrAccessDenied
			}
			return reader("hers"), nil
		}
	}
	api, err := httpapi.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(api.Close)
	return console.Config{
		API:     api,
		Look:    func(context.Context) (console.Cluster, error) { return cluster, nil },
		Buckets: func(context.Context) ([]string, error) { return buckets, nil },
		Sizes:   func(context.Context) ([]kv.BucketSize, error) { return nil, nil },
		Top:     func(context.Context, string, int, func(string) bool) (kv.Top, error) { return kv.Top{}, nil },
		Actions: func(context.Context) []kv.Action { return nil },
		Users:   func(context.Context) ([]kv.User, error) { return nil, nil },
		History: func(string) console.History { return console.History{Step: 5, Nodes: []int{1}} },
	}
}

func TestASummaryReplacesManyShards(t *testing.T) {
	c := oneNode()
	if _, page := answer(newConsole(t, false, c), local("GET", "/")); strings.Contains(page, "shard list") {
		t.Errorf("a small cluster has a summary:\n%s", page)
	}
	c.ShardSummary, c.MoreShards = "900 shards: 20 moving", 8
	_, page := answer(newConsole(t, false, c), local("GET", "/"))
	for _, want := range []string{c.ShardSummary, "and 8 more; <code>manykv shard list</code>"} {
		if !strings.Contains(page, want) {
			t.Errorf("got no %q in\n%s", want, page)
		}
	}
}

// local returns a request from this machine.
func local(method, path string) *http.Request {
	r := httptest.NewRequest(method, "http://localhost:9400"+path, nil)
	r.RemoteAddr = "127.0.0.1:50000"
	return r.WithContext(context.WithValue(r.Context(), http.ServerContextKey, &http.Server{Addr: "127.0.0.1:9400"}))
}

func answer(h http.Handler, r *http.Request) (*http.Response, string) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), w.Body.String()
}

func oneNode() console.Cluster {
	return console.Cluster{Nodes: []console.Node{{Name: "n1", State: "serving"}}}
}

func TestNamesAreTextOnThePage(t *testing.T) {
	const evil = `<script>alert("1")</script>`
	text := console.Alert{Text: evil, Help: evil, Command: evil}
	h := newConsole(t, false, console.Cluster{
		Alerts: []console.Alert{text}, Notes: []console.Alert{text},
		Nodes:  []console.Node{{Name: evil, Addr: evil, Zone: evil, State: evil, Version: evil, Until: evil}},
		Shards: []console.Shard{{Name: evil, Leader: evil, Slots: evil, Replicas: []console.Replica{{Node: evil, Is: evil}}}},
	}, evil, "a/b?c#d")
	got, page := answer(h, local("GET", "/"))
	if n := strings.Count(page, "<script>"); n != 1 {
		t.Errorf("got %d scripts, want the page's own:\n%s", n, page)
	}
	// In the title, an alert and a note with three texts each, 6 columns of a node, 5 of a shard, and a bucket.
	if n := strings.Count(page, "&lt;script&gt;alert(&#34;1&#34;)&lt;/script&gt;"); n != 1+2*3+6+5+1 {
		t.Errorf("got the name %d times as text, want 19:\n%s", n, page)
	}
	if want := `href="/keys?bucket=a%2fb%3fc%23d"`; !strings.Contains(page, want) {
		t.Errorf("the page lacks %s", want)
	}
	policy := got.Header.Get("Content-Security-Policy")
	for _, tag := range []string{"script", "style"} {
		own := regexp.MustCompile(`(?s)<` + tag + `>(.*?)</` + tag + `>`).FindStringSubmatch(page)[1]
		if !allows(policy, tag, own) {
			t.Errorf("browsers would refuse the page's %s: %s", tag, policy)
		}
	}
}

// allows reports whether a browser would run an inline script, or apply an inline style, under a policy.
func allows(policy, tag, text string) bool {
	sum := sha256.Sum256([]byte(text))
	for part := range strings.SplitSeq(policy, "; ") {
		if strings.HasPrefix(part, tag+"-src ") {
			return strings.HasSuffix(part, " 'sha256-"+base64.StdEncoding.EncodeToString(sum[:])+"'")
		}
	}
	return false
}

func TestWhoSeesThePage(t *testing.T) {
	basic := func(r *http.Request) { r.SetBasicAuth("ann", secret) }
	remote := func(r *http.Request) { r.RemoteAddr = "192.0.2.7:50000" }
	encrypted := func(r *http.Request) { r.TLS = &tls.ConnectionState{} }
	for _, c := range []struct {
		name   string
		users  bool
		change []func(*http.Request)
		status int
		says   string
	}{
		{"this machine", false, nil, 200, "Nodes"},
		{"another machine", false, []func(*http.Request){remote}, 403, "only clients on this machine are served"},
		{"a sidecar", false, []func(*http.Request){func(r *http.Request) { r.RemoteAddr = "127.0.0.6:50000" }}, 403, "127.0.0.1 or ::1"},
		{"a site whose name leads here", false, []func(*http.Request){func(r *http.Request) { r.Host = "evil.example" }}, 421, "evil.example"},
		{"without a secret", true, nil, 401, "Sign in"},
		{"with a secret", true, []func(*http.Request){basic}, 200, "Nodes"},
		{"with a secret as programs send it", true, []func(*http.Request){func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+secret) }}, 200, "Nodes"},
		{"with a wrong secret", true, []func(*http.Request){func(r *http.Request) { r.SetBasicAuth("ann", "guess") }}, 401, "No user has this secret"},
		{"without a secret, unencrypted", true, []func(*http.Request){remote}, 403, "api_tls"},
		{"with a secret, unencrypted", true, []func(*http.Request){remote, basic}, 403, "api_tls"},
		{"with a secret, encrypted", true, []func(*http.Request){remote, basic, encrypted}, 200, "Nodes"},
		{"without a secret, encrypted", true, []func(*http.Request){remote, encrypted}, 401, "Sign in"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := local("GET", "/")
			for _, change := range c.change {
				change(r)
			}
			got, page := answer(newConsole(t, c.users, oneNode(), "hers", "others"), r)
			if got.StatusCode != c.status || !strings.Contains(page, c.says) {
				t.Errorf("got status %d, want %d and %q:\n%s", got.StatusCode, c.status, c.says, page)
			}
			if asks := strings.HasPrefix(got.Header.Get("WWW-Authenticate"), "Basic "); asks != (c.status == 401) {
				t.Errorf("a browser asks for a secret: %v, with status %d", asks, c.status)
			}
			if shown := strings.Contains(page, "n1"); shown != (c.status == 200) {
				t.Errorf("the cluster is shown: %v, with status %d", shown, c.status)
			}
			if shown := strings.Contains(page, "others"); shown != (c.status == 200 && !c.users) {
				t.Errorf("a bucket that the user may not read is shown: %v", shown)
			}
		})
	}
}

// TestScriptsUseTheAPI with the secret added by the browser, but pages of other sites cannot.
func TestScriptsUseTheAPI(t *testing.T) {
	h := newConsole(t, true, oneNode())
	script := func(r *http.Request) { r.Header.Set("Manykv-Console", "1") }
	remote := func(r *http.Request) { r.RemoteAddr = "192.0.2.7:50000" }
	for _, c := range []struct {
		name   string
		change []func(*http.Request)
		status int // 403: the API knows the user, who may not do this
	}{
		{"a script", []func(*http.Request){script}, 403},
		{"another site, which can have no such header", nil, 401},
		{"unencrypted", []func(*http.Request){script, remote}, 401},
		{"encrypted", []func(*http.Request){script, remote, func(r *http.Request) { r.TLS = &tls.ConnectionState{} }}, 403},
		{"a wrong secret", []func(*http.Request){script, func(r *http.Request) { r.SetBasicAuth("ann", "guess") }}, 401},
	} {
		for _, operation := range []string{"GET /keys/k", "HEAD /keys/k", "PUT /keys/k", "DELETE /keys/k", "GET /keys", "GET /events", "POST :get-many", "POST :set-many", "POST :change"} {
			method, path, _ := strings.Cut(operation, " ")
			r := local(method, "/v1/buckets/others"+path)
			r.SetBasicAuth("ann", secret)
			for _, change := range c.change {
				change(r)
			}
			got, text := answer(h, r)
			if got.StatusCode != c.status || strings.HasPrefix(got.Header.Get("WWW-Authenticate"), "Basic") {
				t.Errorf("%s of %s: got status %d %s, want %d and no question for a secret", operation, c.name, got.StatusCode, text, c.status)
			}
		}
	}
}

func TestOtherRequestsAreForTheAPI(t *testing.T) {
	h := newConsole(t, false, oneNode())
	if got, text := answer(h, local("GET", "/v1/openapi.json")); got.StatusCode != 200 || !strings.Contains(text, `"openapi"`) {
		t.Errorf("got status %d for the document of the API", got.StatusCode)
	}
	if got, _ := answer(h, local("POST", "/")); got.StatusCode != 405 || got.Header.Get("Allow") != "GET, HEAD" {
		t.Errorf("got status %d for a POST of the page, want 405", got.StatusCode)
	}
}

func TestThePageIsSmall(t *testing.T) {
	var c console.Cluster
	for i := range 9 {
		c.Nodes = append(c.Nodes, console.Node{Name: fmt.Sprint("n", i), Addr: "node.example.com:7400", Zone: "eu-1a", State: "serving", Version: "v1.2.3", Until: "2030-01-01"})
	}
	for i := range 64 {
		c.Shards = append(c.Shards, console.Shard{Name: fmt.Sprint(i), Leader: "n1", Slots: "10000-10999", Replicas: []console.Replica{{Node: "n1"}, {Node: "n2", Is: "17 behind"}, {Node: "n3"}}})
	}
	buckets := make([]string, 1000)
	for i := range buckets {
		buckets[i] = fmt.Sprintf("bucket-%04d", i)
	}
	const maxBytes = 30 << 10
	_, page := answer(newConsole(t, false, c, buckets...), local("GET", "/"))
	if len(page) > maxBytes || !strings.Contains(page, "1–10 of 1,000") {
		t.Errorf("a page of 9 nodes, 64 shards and 1000 buckets has %d bytes, want %d at most and 10 buckets", len(page), maxBytes)
	}
	if _, page := answer(newConsole(t, false, oneNode(), "b"), local("GET", "/")); len(page) > 10<<10 {
		t.Errorf("a page of one node has %d bytes, want 10 KiB at most", len(page))
	}
}

// TestADeadClusterIsShownInTime: if no node responds, the page says so before the browser refreshes it.
func TestADeadClusterIsShownInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api, err := httpapi.New(httpapi.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer api.Close()
		h := console.New(console.Config{
			API: api,
			Look: func(ctx context.Context) (console.Cluster, error) {
				<-ctx.Done()
				return console.Cluster{}, ctx.Err()
			},
			Buckets: func(ctx context.Context) ([]string, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			},
			Sizes: func(ctx context.Context) ([]kv.BucketSize, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			},
			Top: func(ctx context.Context, _ string, _ int, _ func(string) bool) (kv.Top, error) {
				<-ctx.Done()
				return kv.Top{}, ctx.Err()
			},
			Actions: func(ctx context.Context) []kv.Action {
				<-ctx.Done()
				return nil
			},
		})
		start := time.Now()
		got, page := answer(h, local("GET", "/"))
		if took := time.Since(start); took > 2*time.Second {
			t.Errorf("the page took %v, want 2s at most", took)
		}
		for _, want := range []string{"The state of the cluster is not available: no response in time", "The list of buckets is not available: no response in time"} {
			if got.StatusCode != http.StatusServiceUnavailable || !strings.Contains(page, want) {
				t.Errorf("got status %d, want 503 and %q:\n%s", got.StatusCode, want, page)
			}
		}
	})
}

// Clients may share an address, so wrong secrets from it must not keep a right one out of the pages or the API.
func TestARightSecretIsAdmittedAmongWrongOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newConsole(t, true, oneNode())
		ask := func(path string, port int, secret string) (*http.Response, string) {
			r := local("GET", path)
			r.RemoteAddr = fmt.Sprint("127.0.0.1:", port)
			r.Header.Set("Authorization", "Bearer "+secret)
			return answer(h, r)
		}
		const fresh = 1
		var guesses sync.WaitGroup
		defer guesses.Wait()
		for i := range 100 {
			guesses.Go(func() { ask("/", 1000+i, "guess") })
		}
		synctest.Wait()
		// This API has no store. It finds a wrong parameter only after it has admitted the client.
		for path, admitted := range map[string]int{"/": http.StatusOK, "/v1/buckets?sort=none": http.StatusBadRequest} {
			if right, says := ask(path, fresh, secret); right.StatusCode != admitted {
				t.Errorf("%s: the right secret gets %d: %s", path, right.StatusCode, says)
			}
			if wrong, says := ask(path, fresh, "guess"); wrong.StatusCode != http.StatusUnauthorized {
				t.Errorf("%s: a wrong secret gets %d: %s", path, wrong.StatusCode, says)
			}
		}
	})
}
