package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// TestARegionIsLost pastes all commands of docs/region.md, kills a cluster and its backup process under load, and checks
// what the page says about lost writes and clients.
func TestARegionIsLost(t *testing.T) {
	testkit.Slow(t)
	testkit.SkipIfShort(t)
	t.Parallel()
	blocks := shellBlocks(t, "docs/region.md")
	if len(blocks) != 5 {
		t.Fatalf("got the commands %q, want five blocks", blocks)
	}
	restore, followNew, issue, follow, list := blocks[0], blocks[1], blocks[2], blocks[3], blocks[4]
	store := startS3Mock(t, map[string]string{"backups-west": "us-west-2", "backups-east": "us-east-2"})

	old := startRegion(t, store)
	old.must("", "status", "--wait", testkit.Limit.String())
	old.must("", "bucket", "create", "orders")
	old.must("", "user", "add", "admin", "--role", "admin", "--bucket", "*")
	secrets := map[string]string{"shop": old.addUser("shop"), "leaver": old.addUser("leaver")}
	follower := old.startBlock(follow)
	follower.says("can be restored")

	// These writes follow the full backup, so the restore must replay them.
	_, orders := old.openAsShop(issue)
	stopWriter := startWriter(t, orders)
	testkit.Must(t, orders.Set(t.Context(), "price", []byte("10")))
	_, version, _, err := orders.GetVersion(t.Context(), "price")
	testkit.Must(t, err)
	token, _, err := watchUntilReady(t, orders, client.WatchOptions{Prefix: "price", Present: true})
	testkit.Must(t, err)
	old.expectHTTP(secrets["shop"], "POST", ":increment", `{"key":"id"}`, "Idempotency-Key: first", 200, `{"value":1,"value_text":"1"}`)
	old.expectRedis(secrets["shop"], "incr visits", ":1")
	archived := old.awaitListed(list, store, time.Now().Add(2*time.Second))

	// The backup process dies first, so that it certainly misses the last changes.
	follower.ends(syscall.SIGKILL)
	old.expectHTTP(secrets["shop"], "POST", ":increment", `{"key":"id"}`, "Idempotency-Key: second", 200, `{"value":2,"value_text":"2"}`)
	old.must("", "user", "remove", "leaver")
	secrets["newcomer"] = old.addUser("newcomer")
	for _, node := range old.nodes {
		node.ends(syscall.SIGKILL)
	}
	written := stopWriter()

	next := startRegion(t, store)
	complete := slices.MinFunc(momentsAfter(t, "complete up to ", next.runBlock(restore)), time.Time.Compare)
	next.startBlock(followNew).says("can be restored")
	c, orders := next.openAsShop(issue)

	if complete.Before(archived) {
		t.Errorf("the restore is complete up to %v, but the backup had reached %v", complete, archived)
	}
	checkNoneMissing(t, written, complete.Add(-time.Second), allKeys(t, orders))

	// Users have their roles and secrets, as of the backup.
	if err := c.CreateBucket(t.Context(), "other"); !errors.Is(err, kv.ErrAccessDenied) {
		t.Errorf("shop creates a bucket: got %v, want that access is denied", err)
	}
	next.expectRedis(secrets["shop"], "incr visits", ":2")
	next.expectHTTP(secrets["leaver"], "GET", "/keys/price", "", "", 200, "10")
	next.expectHTTP(secrets["newcomer"], "GET", "/keys/price", "", "", 401, "unauthenticated")

	// The counter has gone back, and a repeated request is applied again.
	next.expectHTTP(secrets["shop"], "GET", "/keys/id", "", "", 200, "1")
	next.expectHTTP(secrets["shop"], "POST", ":increment", `{"key":"id"}`, "Idempotency-Key: first", 200, `{"value":2,"value_text":"2"}`)

	// Versions and the positions of watches are invalid.
	if _, err := orders.CompareAndSwap(t.Context(), "price", version, []byte("11")); !errors.Is(err, kv.ErrConflict) {
		t.Errorf("a swap with an old version: got %v, want a conflict", err)
	}
	next.expectHTTP(secrets["shop"], "PUT", "/keys/price", "11", fmt.Sprintf(`If-Match: "%d"`, version), 412, "conflict")
	if _, _, err := watchUntilReady(t, orders, client.WatchOptions{Prefix: "price", From: token}); !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("a watch with an old token: got %v, want that it is invalid", err)
	}
	next.expectHTTP(secrets["shop"], "GET", "/events?prefix=price", "", "Last-Event-ID: "+token, 400, "token")
	_, pairs, err := watchUntilReady(t, orders, client.WatchOptions{Prefix: "price", Present: true})
	if err != nil || !slices.Equal(pairs, []string{"price=10"}) {
		t.Errorf("a new watch: got %q, %v, want the restored pair", pairs, err)
	}
}

// region is a cluster of three processes with its own CA, and the workstation from which its admin runs commands.
type region struct {
	*site
	nodes      []*process
	addrs      string // of the nodes, separated by commas
	redis, api string // addresses of the first node
}

func startRegion(t *testing.T, store *s3Mock) *region {
	port := takePorts(t, 5)
	addr := func(i int) string { return net.JoinHostPort(loopback, strconv.Itoa(port+i)) }
	r := &region{
		site:  &site{t: t, dir: t.TempDir(), env: store.environment()},
		addrs: addr(0) + "," + addr(1) + "," + addr(2), redis: addr(3), api: addr(4),
	}
	r.must("", "cert", "ca", "--cluster", "prod")
	r.must("", "cert", "client", "admin", "--addr", r.addrs)
	r.must("", "cert", "client", "admin", "--addr", r.addrs, "--out", defaultDir+"/") // where the site's commands look
	for i, name := range []string{"n1", "n2", "n3"} {
		r.must("", "cert", "node", name)
		args := []string{
			"server", "--data-dir", name, "--listen", addr(i), "--join", r.addrs, "--bootstrap-expect", "3", "--memory", "256MiB",
			"--ca-file", "certs/ca.crt", "--gossip-key-file", "certs/gossip.key",
			"--cert-file", "certs/" + name + ".crt", "--key-file", "certs/" + name + ".key",
		}
		if i == 0 {
			args = append(args, "--redis", r.redis, "--api", r.api)
		}
		r.nodes = append(r.nodes, r.background(args...))
	}
	return r
}

// addUser adds a user who may write, and returns its secret.
func (r *region) addUser(name string) string {
	r.t.Helper()
	return strings.TrimSpace(r.must("", "user", "add", name, "--role", "write", "--bucket", "orders", "--bucket", "redis", "--secret"))
}

// openAsShop pastes the command that issues the certificate of the user shop, and connects with it.
func (r *region) openAsShop(issue string) (*client.Client, *client.Bucket) {
	r.t.Helper()
	r.runBlock(strings.Replace(issue, "n1:7400,n2:7400,n3:7400", r.addrs, 1))
	cfg, err := client.LoadConfig(filepath.Join(r.dir, "for-shop", clientFile))
	testkit.Must(r.t, err)
	cfg.Timeout = testkit.Limit
	c, err := client.Open(r.t.Context(), cfg)
	testkit.Must(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	orders, err := c.Bucket(r.t.Context(), "orders")
	testkit.Must(r.t, err)
	return c, orders
}

// awaitListed pastes the command that lists a backup until it shows a moment after want, and returns that moment.
func (r *region) awaitListed(list string, store *s3Mock, want time.Time) time.Time {
	r.t.Helper()
	for deadline := time.After(testkit.Limit); ; {
		select {
		case <-store.stored:
		case <-deadline:
			r.t.Fatalf("the backup has not reached %v:\n%s", want, r.runBlock(list))
		}
		ends := momentsAfter(r.t, "Z +", r.runBlock(list)) // the column TO follows another time
		if latest := slices.MaxFunc(ends, time.Time.Compare); latest.After(want) {
			return latest
		}
	}
}

// momentsAfter returns the times that follow a regular expression in a command's output. There must be some.
func momentsAfter(t *testing.T, pattern, output string) (moments []time.Time) {
	t.Helper()
	for _, found := range regexp.MustCompile(pattern+`(\d{4}-\S+Z)`).FindAllStringSubmatch(output, -1) {
		moment, err := time.Parse(time.RFC3339, found[1])
		testkit.Must(t, err)
		moments = append(moments, moment)
	}
	if moments == nil {
		t.Fatalf("got no time after %q in\n%s", pattern, output)
	}
	return moments
}

// startWriter keeps writing new keys. stop returns those that were acknowledged.
func startWriter(t *testing.T, b *client.Bucket) (stop func() []acknowledged) {
	ctx, cancel := context.WithCancel(t.Context())
	result := make(chan []acknowledged, 1)
	go func() {
		var written []acknowledged
		for i := 0; ctx.Err() == nil; i++ {
			key := "order-" + strconv.Itoa(i)
			if b.Set(ctx, key, []byte("paid")) == nil {
				written = append(written, acknowledged{key, time.Now()})
			}
			time.Sleep(10 * time.Millisecond) // other tests need the processors too
		}
		result <- written
	}()
	return func() []acknowledged {
		cancel()
		return <-result
	}
}

// checkNoneMissing checks that found has all writes that were acknowledged before a moment.
func checkNoneMissing(t *testing.T, written []acknowledged, before time.Time, found map[string]bool) {
	t.Helper()
	due, lost := 0, 0
	for _, w := range written {
		if !found[w.key] {
			lost++
		}
		if !w.at.Before(before) {
			continue
		}
		due++
		if !found[w.key] {
			t.Errorf("%s is missing, but was acknowledged at %v, before %v", w.key, w.at, before)
		}
	}
	if due == 0 {
		t.Errorf("no write was acknowledged before %v", before)
	}
	t.Logf("%d writes were acknowledged, %d had to be restored, and %d were lost", len(written), due, lost)
}

// watchUntilReady returns the pairs that a watch yields before kv.EventReady, and the token of that event.
func watchUntilReady(t *testing.T, b *client.Bucket, o client.WatchOptions) (token string, pairs []string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), testkit.Limit)
	defer cancel()
	for e, err := range b.Watch(ctx, o) {
		switch {
		case err != nil:
			return "", nil, err
		case e.Kind == kv.EventReady:
			return e.Token(), pairs, nil
		case e.Kind == kv.EventSet:
			pairs = append(pairs, e.Key+"="+string(e.Value))
		}
	}
	return "", nil, errors.New("the watch has ended without an error")
}

// expectRedis sends a command as the user shop.
func (r *region) expectRedis(secret, command, want string) {
	r.t.Helper()
	ask := dialRedis(r.t, r.redis)
	if got := ask("auth shop "+secret) + ask(command); got != "+OK"+want {
		r.t.Errorf("auth and %s: got %q, want +OK and %q", command, got, want)
	}
}

// expectHTTP sends a request about the bucket orders, and repeats it after a temporary failure. header may be empty.
func (r *region) expectHTTP(secret, method, path, body, header string, status int, want string) {
	r.t.Helper()
	c := http.Client{Timeout: testkit.Limit, Transport: &http.Transport{DisableKeepAlives: true}}
	testkit.Eventually(r.t, func() string {
		req, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+r.api+"/v1/buckets/orders"+path, strings.NewReader(body))
		testkit.Must(r.t, err)
		req.Header.Set("Authorization", "Bearer "+secret)
		if name, value, ok := strings.Cut(header, ": "); ok {
			req.Header.Set(name, value)
		}
		resp, err := c.Do(req)
		testkit.Must(r.t, err)
		defer resp.Body.Close()
		got, err := io.ReadAll(resp.Body)
		if resp.StatusCode >= http.StatusInternalServerError {
			return string(got)
		}
		if err != nil || resp.StatusCode != status || !strings.Contains(string(got), want) {
			r.t.Errorf("%s %s with %q: got %d %s (%v), want %d %s", method, path, header, resp.StatusCode, got, err, status, want)
		}
		return ""
	})
}
