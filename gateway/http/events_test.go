package httpapi_test

import (
	"bufio"
	"context"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// listener is a client of events.
type listener struct {
	t    *testing.T
	in   *bufio.Scanner
	id   string // ID of the last event, as a browser stores it
	stop func()
}

func (s *site) listen(t *testing.T, path, after string) *listener {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 2*startTime)
	r, err := http.NewRequestWithContext(ctx, "GET", s.url+path, nil)
	testkit.Must(t, err)
	if after != "" {
		r.Header.Set("Last-Event-ID", after)
	}
	answer, err := http.DefaultTransport.RoundTrip(r)
	testkit.Must(t, err)
	if kind := answer.Header.Get("Content-Type"); answer.StatusCode != 200 || kind != "text/event-stream" {
		t.Fatalf("%s: %s, %s", path, answer.Status, kind)
	}
	l := &listener{t: t, in: bufio.NewScanner(answer.Body), stop: func() {
		stop()
		_ = answer.Body.Close()
	}}
	t.Cleanup(l.stop)
	if query := r.URL.Query(); after == "" && !query.Has("from") && !query.Has("present") {
		l.expect("start {}") // from here on, every change causes an event
	}
	return l
}

// next returns the next event, whose block must have an id.
func (l *listener) next() string {
	l.t.Helper()
	kind := ""
	data := ""
	own := false
	for l.in.Scan() {
		name, value, _ := strings.Cut(l.in.Text(), ": ")
		switch name {
		case "event":
			kind = value
		case "id":
			l.id, own = value, value != ""
		case "data":
			data = value
		case "":
			if data == "" {
				own = false
				continue
			}
			if !own {
				l.t.Errorf("event %s %.100s has no id", kind, data)
			}
			return kind + " " + data
		}
	}
	l.t.Fatalf("the events have ended: %v", l.in.Err())
	return ""
}

func (l *listener) expect(want string) {
	l.t.Helper()
	if got := l.next(); !strings.HasPrefix(got, want) {
		l.t.Errorf("got the event %s, want %s", got, want)
	}
}

func TestEvents(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/a1", "before", 204, "")
		l := s.listen(t, b+"/events?prefix=a", "")
		s.expect("PUT", b+"/keys/b", "other", 204, "")
		s.expect("PUT", b+"/keys/a1", "line\nbreak", 204, "", "Manykv-TTL: 1000")
		l.expect(`set {"key":"a1","value":"line\nbreak","version":`)
		s.expect("DELETE", b+"/keys/a1", "", 204, "")
		l.expect(`delete {"key":"a1"}`)
		l.stop()
		s.expect("PUT", b+"/keys/a2", "meanwhile", 204, "")
		s.listen(t, b+"/events?prefix=a", l.id).expect(`set {"key":"a2","value":"meanwhile"`)
		s.listen(t, b+"/events?prefix=a&from="+l.id, "").expect(`set {"key":"a2","value":"meanwhile"`)
	})
}

// reconnecting reads events with a new connection for each, and returns how often each has arrived.
func (s *site) reconnecting(t *testing.T, path, id string, events int) map[string]int {
	t.Helper()
	got := make(map[string]int)
	for range events {
		l := s.listen(t, path, id)
		got[l.next()]++
		l.stop()
		id = l.id
	}
	return got
}

func (s *site) setKeys(b string, n int) (events map[string]int) {
	var pairs strings.Builder
	events = make(map[string]int)
	for i := range n {
		events[fmt.Sprintf(`set {"key":"%d"}`, i)] = 1
		fmt.Fprintf(&pairs, `{"key":"%d","value":"v"}`, i)
	}
	s.expect("POST", b+":set-many", pairs.String(), 200, fmt.Sprintf(`{"applied":%d}`+"\n", n))
	return events
}

// A client that is interrupted before its first change, and after each change of a batch, receives each once.
func TestResumeAmongEvents(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		path := b + "/events?keys_only=true"
		l := s.listen(t, path, "")
		l.stop()
		want := s.setKeys(b, 40)
		if got := s.reconnecting(t, path, l.id, len(want)); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestResumeAmongExistingPairs(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		want := s.setKeys(b, 40)
		want["reset {}"], want["ready {}"] = 1, 1
		if got := s.reconnecting(t, b+"/events?keys_only=true&present=true", "", len(want)); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestProgressEvents(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		first := s.listen(t, b+"/events", "")
		quiet := s.listen(t, b+"/events?progress=true", first.id)
		quiet.expect("progress {}")
		s.expect("PUT", b+"/keys/a", "1", 204, "")
		s.listen(t, b+"/events?keys_only=true", quiet.id).expect(`set {"key":"a"}`)
	})
}

func TestEventsOfKeysOnly(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/a", "old", 204, "")
		l := s.listen(t, b+"/events?keys_only=true&present=true", "")
		l.expect("reset {}")
		l.expect(`set {"key":"a"}`)
		l.expect("ready {}")
		s.expect("PUT", b+"/keys/b", "new", 204, "")
		l.expect(`set {"key":"b"}`)
		s.expect("DELETE", b+"/keys/a", "", 204, "")
		l.expect(`delete {"key":"a"}`)
		s.expect("GET", b+"/events?keys_only=1", "", 400, "want true or false")
	})
}

func TestEventsReadExistingPairsFromLeaders(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/a", "old", 204, "")
		cfg := apiOf(t)
		reading := cfg.Store.Reading
		cfg.Store.Reading = func(level kv.Level, aged func(time.Duration)) httpapi.Reads {
			if level != kv.Leader {
				t.Errorf("read at the level %s, want leader", level)
			}
			return reading(level, aged)
		}
		s, _ = open(t, cfg)
		l := s.listen(t, b+"/events?present=true&read=leader", "")
		l.expect("reset {}")
		l.expect(`set {"key":"a"`)
		l.expect("ready {}")
		s.expect("GET", b+"/events?read=stale", "", 400, "want linearizable or leader")
		s.expect("GET", b+"/events?read=lease", "", 400, "want linearizable or leader")
	})
}

// TestEventSourcesConnectAgain: an EventSource reconnects only after status 200, so only permanent errors have another
// status.
func TestEventSourcesConnectAgain(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		const accept, again = "Accept: text/event-stream", "retry: 2000\nevent: end\ndata: {\"status\":503,…"
		cfg := apiOf(t)
		cfg.Watches = 1
		s, h := open(t, cfg)
		const path = "/v1/buckets/tagged/events"
		for _, c := range []struct {
			path, header string
			status       int
		}{
			{path, "Last-Event-ID: x", 400},
			{path + "?from=x", "", 400},
			{"/v1/buckets/none/events", "", 404},
		} {
			s.expect("GET", c.path, "", c.status, "", accept, c.header)
		}
		s.listen(t, path, "")
		if kind := s.expect("GET", path, "", 200, again, accept).Header.Get("Content-Type"); kind != "text/event-stream" {
			t.Errorf("got Content-Type %q", kind)
		}
		// An event without an id would make a client that follows the specification forget its own.
		s.expect("GET", path, "", 200, "retry: 2000\nevent: end\nid: AQ\ndata: {…", accept, "Last-Event-ID: AQ")
		s.expect("GET", path+"?from=A%0Adata:x", "", 200, again, accept)
		s.expect("GET", path, "", 503, "serves the maximum") // a client that is not an EventSource
		h.Close()
		s.expect("GET", path, "", 200, again, accept)
		s.expect("GET", "/v1/buckets/tagged/keys/events", "", 503, "closing", accept)

		cfg.Anonymous, cfg.Authenticate = unknown{}, func(context.Context, string) (httpapi.Access, error) { return nil, kv.ErrAccessDenied }
		s = serve(t, cfg) // like a node that has just started
		s.expect("GET", path, "", 200, again, accept)
		s.expect("GET", path, "", 401, "no user has this secret", accept, "Authorization: Bearer wrong")
	})
}

func TestEventsWithPresentPairs(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		var pairs strings.Builder
		for i := range 1500 {
			fmt.Fprintf(&pairs, `{"key":"%d","value":"%d"}`, i, i)
		}
		s.expect("POST", b+":set-many", pairs.String(), 200, `{"applied":1500}`+"\n")
		l := s.listen(t, b+"/events?present=true", "")
		l.expect("reset {}")
		for range 1500 {
			l.expect("set ")
		}
		l.expect("ready {}")
		s.expect("PUT", b+"/keys/k", "v", 204, "")
		l.expect(`set {"key":"k","value":"v"`)
		s.expect("DELETE", b, "", 204, "")
		l.expect(`end {"status":404`)
	})
}
