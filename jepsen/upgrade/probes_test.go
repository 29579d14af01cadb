//go:build linux

package upgrade

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// count says how many increments of a key the cluster has.
func (s *site) count(key string) string {
	value, _, err := s.bucket(s.admin, "kept").Get(s.t.Context(), key)
	s.must(err)
	return "count " + cmp.Or(string(value), "0")
}

// keepSession opens a session that the recovered cluster does not know. Its next write must be applied once.
func keepSession(s *site, key string) func() string {
	c := s.open(func(*client.Config) {})
	increment := func() error {
		_, err := s.bucket(c, "kept").Increment(s.t.Context(), key, 1)
		return err
	}
	s.must(increment())
	return func() string { return outcomeOf(increment()) + ", " + s.count(key) }
}

// heldConn holds back what it receives while held is set.
type heldConn struct {
	net.Conn
	held *atomic.Bool
}

func (c heldConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	for c.held.Load() && err == nil {
		time.Sleep(time.Millisecond)
	}
	return n, err
}

// keepRetry keeps the error of an increment that was applied, but not answered in time.
func keepRetry(s *site, key string) func() string {
	var held atomic.Bool
	defer held.Store(false)
	c := s.open(func(cfg *client.Config) {
		cfg.Addrs, cfg.Through = []string{s.nodes[1].Addr}, true
		cfg.Carrier = "tcp"
		cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return heldConn{conn, &held}, err
		}
	})
	b := s.bucket(c, "kept")
	s.must(b.Delete(s.t.Context(), key)) // opens the session and the connection
	held.Store(true)
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	failed := make(chan error, 1)
	go func() {
		_, err := b.Increment(ctx, key, 1)
		failed <- err
	}()
	testkit.Await(s.t, "the increment", func() bool { return s.count(key) == "count 1" })
	cancel()
	unknown := <-failed
	if !errors.Is(unknown, kv.ErrUnknown) {
		s.t.Fatalf("an unanswered increment: got %v, want an unknown outcome", unknown)
	}
	return func() string {
		_, err := c.Retry(s.t.Context(), unknown)
		return outcomeOf(err) + ", " + s.count(key)
	}
}

func keepVersion(s *site, key string) func() string {
	version, err := s.bucket(s.app, "kept").CompareAndSwap(s.t.Context(), key, 0, nil)
	s.must(err)
	return func() string {
		_, err := s.bucket(s.app, "kept").CompareAndSwap(s.t.Context(), key, version, nil)
		return s.swapOutcome(key, version, err)
	}
}

func keepETag(s *site, key string) func() string {
	_, header, err := s.request("PUT", s.api("/kept/keys/"+key), "old")
	s.must(err)
	version, err := strconv.ParseUint(strings.Trim(header.Get("ETag"), `"`), 10, 64)
	s.must(err)
	return func() string {
		_, _, err := s.request("PUT", s.api("/kept/keys/"+key), "new", "If-Match", header.Get("ETag"))
		return s.swapOutcome(key, version, err)
	}
}

// swapOutcome is the outcome of a conditional write, unless another value can still get the old version.
func (s *site) swapOutcome(key string, old uint64, swapErr error) string {
	next, err := s.bucket(s.admin, "kept").Change(s.t.Context(), kv.Change{Key: key, Do: kv.ChangeSet})
	s.must(err)
	if next <= old {
		return "can repeat"
	}
	return outcomeOf(swapErr)
}

func keepIdempotencyKey(s *site, key string) func() string {
	increment := func() (replayed bool, _ error) {
		_, header, err := s.request("POST", s.api("/kept:increment"), fmt.Sprintf(`{"key":%q}`, key), "Idempotency-Key", key)
		return header.Get("Idempotent-Replayed") == "true", err
	}
	_, err := increment()
	s.must(err)
	return func() string {
		replayed, err := increment()
		if replayed && err == nil {
			return "replayed, " + s.count(key)
		}
		return outcomeOf(err) + ", " + s.count(key)
	}
}

// keepCursor lists one page of the bucket "listed" now, and the others later. A listing begins and ends with the cursor end.
func keepCursor[C comparable](s *site, end C, page func(C) ([]string, C, error)) func() string {
	listed, cursor, err := page(end)
	if err != nil || cursor == end {
		s.t.Fatalf("the first page has %d keys and no cursor: %v", len(listed), err)
	}
	return func() string {
		for cursor != end {
			keys, next, err := page(cursor)
			if err != nil {
				return outcomeOf(err)
			}
			listed, cursor = append(listed, keys...), next
		}
		return completeness(listed)
	}
}

// completeness says whether there is an item for each imported key.
func completeness(items []string) string {
	slices.Sort(items)
	if len(slices.Compact(items)) != importedKeys {
		return "incomplete"
	}
	return "complete"
}

func keepGoCursor(s *site, _ string) func() string {
	b := s.bucket(s.app, "listed")
	return keepCursor(s, 0, func(cursor uint64) ([]string, uint64, error) { return b.ListKeys(s.t.Context(), cursor) })
}

func keepHTTPCursor(s *site, _ string) func() string {
	return keepCursor(s, "", func(cursor string) ([]string, string, error) {
		var page struct {
			Keys []string
			Next string
		}
		body, _, err := s.request("GET", s.api("/listed/keys?cursor="+url.QueryEscape(cursor)), "")
		if err == nil {
			err = json.Unmarshal(body, &page)
		}
		return page.Keys, page.Next, err
	})
}

func keepRedisCursor(s *site, _ string) func() string {
	return keepCursor(s, "0", func(cursor string) ([]string, string, error) {
		scan := func() (any, error) {
			return redisBatcher{s, s.nodes[1].Redis}.do("listed", "SCAN", cursor, "COUNT", "1000")
		}
		reply, err := scan()
		if err != nil && strings.HasPrefix(err.Error(), "TRYAGAIN") { // the gateway has just noticed that its bucket is gone
			reply, err = scan()
		}
		if err != nil {
			return nil, "", err
		}
		return redisStrings(reply.([]any)[1]), redisStrings(reply)[0], nil
	})
}

// A watched is an element of a watch.
type watched struct {
	event kv.Event
	token string
	err   error
}

// watch watches a key until the test ends.
func (s *site) watch(key, from string) <-chan watched {
	b, events := s.bucket(s.app, "kept"), make(chan watched, 1000) // far more than one key causes
	go func() {
		for e, err := range b.Watch(s.t.Context(), client.WatchOptions{Prefix: key, From: from, Present: true}) {
			if err != nil {
				events <- watched{err: err}
				return
			}
			events <- watched{event: e.Event, token: e.Token()}
		}
	}()
	return events
}

// notify sets a key, and says how a watch of it gets to the new value.
func (s *site) notify(events <-chan watched, key, value string) (outcome, token string) {
	s.must(s.bucket(s.admin, "kept").Set(s.t.Context(), key, []byte(value)))
	outcome = "continues"
	for seen, listing := false, false; !seen || listing; {
		select {
		case w := <-events:
			switch {
			case w.err != nil:
				return outcomeOf(w.err), ""
			case w.event.Kind == kv.EventReset:
				outcome, listing = "reset", true
			case w.event.Kind == kv.EventReady:
				listing = false
			}
			seen, token = seen || string(w.event.Value) == value, w.token
		case <-time.After(testkit.Limit):
			return "silent", ""
		}
	}
	return outcome, token
}

// startWatch returns a watch that has reported a change, and the token of that change.
func (s *site) startWatch(key string) (events <-chan watched, token string) {
	events = s.watch(key, "")
	s.notify(events, key, "present")
	outcome, token := s.notify(events, key, "old")
	if token == "" {
		s.t.Fatalf("a watch has no token before the recovery: %s", outcome)
	}
	return events, token
}

func keepWatch(s *site, key string) func() string {
	events, _ := s.startWatch(key)
	return func() string {
		outcome, _ := s.notify(events, key, "new")
		return outcome
	}
}

func keepToken(s *site, key string) func() string {
	_, token := s.startWatch(key)
	return func() string {
		outcome, _ := s.notify(s.watch(key, token), key, "new")
		return outcome
	}
}

// keepRedisCache reads a key with CLIENT TRACKING. Libraries drop cached values on an invalidation, and when they are disconnected.
func keepRedisCache(s *site, key string) func() string {
	s.must(s.bucket(s.admin, "kept").Set(s.t.Context(), key, []byte("cached")))
	conn, err := net.Dial("tcp", s.nodes[1].Redis)
	s.must(err)
	s.t.Cleanup(func() { s.must(conn.Close()) })
	lines := bufio.NewScanner(conn)
	receives := func(line string) bool {
		s.must(conn.SetDeadline(time.Now().Add(testkit.Limit)))
		for lines.Scan() {
			if lines.Text() == line {
				return true
			}
		}
		return false
	}
	_, err = fmt.Fprintf(conn, "HELLO 3\r\nSELECT %d\r\nCLIENT TRACKING ON\r\nGET %s\r\n", slices.Index(siteDatabases, "kept"), key)
	if err != nil || !receives("cached") {
		s.t.Fatalf("GET with tracking has not returned the value: %v", errors.Join(err, lines.Err()))
	}
	return func() string {
		if receives("invalidate") || !errors.Is(lines.Err(), os.ErrDeadlineExceeded) {
			return "dropped"
		}
		return "stale"
	}
}

// keepImport keeps the state file of an import that has stopped at an invalid last line.
func keepImport(s *site, key string) func() string {
	keys := numbered(key, importedKeys)
	file := s.write(key+".ndjson", ndjson("kept", keys[1:])+"invalid\n")
	args := s.withConfig([]string{"import", "kept", file, "--resume", file + ".state"})
	out, _ := try(s.t, s.today, args...)
	if _, err := os.Stat(file + ".state"); err != nil {
		s.t.Fatalf("%v after an import that printed: %s", err, out)
	}
	return func() string {
		s.write(key+".ndjson", ndjson("kept", keys[1:])+ndjson("kept", keys[:1]))
		if out, code := try(s.t, s.today, args...); code != 0 {
			return refusal(out, file+".state")
		}
		stored := pairsIn(s.t, s.admin, "kept")
		return completeness(slices.DeleteFunc(keys, func(key string) bool { return stored[key] == "" }))
	}
}

// keepExport keeps the first half of an export, as a killed command leaves it.
func keepExport(s *site, key string) func() string {
	file := s.path(key + ".ndjson")
	s.command("export", "listed", file)
	text, err := os.ReadFile(file)
	s.must(errors.Join(err, os.Remove(file)))
	part := s.write(key+".ndjson.part", string(text[:len(text)/2]))
	return func() string {
		if out, code := try(s.t, s.today, s.withConfig([]string{"export", "listed", file, "--resume"})...); code != 0 {
			return refusal(out, part)
		}
		text, err := os.ReadFile(file)
		s.must(err)
		return completeness(strings.Fields(string(text)))
	}
}

// refusal is the outcome of a failed command, which must name the file that it cannot resume from.
func refusal(out, file string) string {
	if strings.Contains(out, file) {
		return "refused"
	}
	return out
}
