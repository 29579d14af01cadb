package httpapi_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// pairLines returns n pairs, which are also a list of keys.
func pairLines(n int) string {
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, `{"key":"k%d","value":""}`+"\n", i)
	}
	return lines.String()
}

// stream sends a body of unknown length, and checks that the response contains a text.
func (s *site) stream(path, body, want string) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), "POST", s.url+path, io.MultiReader(strings.NewReader(body)))
	testkit.Must(s.t, err)
	answer, err := http.DefaultTransport.RoundTrip(r)
	testkit.Must(s.t, err)
	defer answer.Body.Close()
	if got, err := io.ReadAll(answer.Body); err != nil || !strings.Contains(string(got), want) {
		s.t.Errorf("%s: got %.500s, %v, want %s", path, got, err, want)
	}
}

func TestOneInvalidKeyRefusesTheWholeBatch(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		valid, long := pairLines(15_000), `{"key":"`+strings.Repeat("k", 4097)+`","value":""}`+"\n"
		s.expect("POST", b+":set-many", valid+long, 413, `"applied":0,"not_applied":15001,"unknown":0}`)
		s.expect("POST", b+":set-many", long+valid, 413, `"applied":0,"not_applied":15001,"unknown":0}`)
		s.expect("POST", b+":set-many", valid+`{"key":"h","fields":{}}`, 400, `"applied":0,"not_applied":15000,"unknown":0,"unread":true}`)
		s.expect("GET", b+":count", "", 200, `{"count":0}`+"\n")
		s.stream(b+":set-many", valid+long, `"applied":10000,"not_applied":5001,"unknown":0,"unread":true}`)
		s.expect("POST", b+":delete-many", valid+long, 413, "element 15001, line 15001: too large")
		s.expect("GET", b+":count", "", 200, `{"count":10000}`+"\n")
	})
}

// halfway is a store that loses its majority in every second call, each of three keys.
type halfway struct {
	failing
	calls *atomic.Int64
}

func (h halfway) next() error {
	if h.calls.Add(1)%2 == 1 {
		return nil
	}
	return &kv.BatchError{Op: "write", Err: kv.ErrUnknown, Outcomes: []kv.Outcome{kv.OutcomeApplied, kv.OutcomeNotApplied, kv.OutcomeUnknown}}
}

func (h halfway) SetManyFor(context.Context, uint64, []kv.Pair, time.Duration) error { return h.next() }
func (h halfway) ChangeMany(context.Context, uint64, []kv.Change) error              { return h.next() }
func (h halfway) Remove(context.Context, uint64, []string) (int, error)              { return 0, h.next() }

func TestAFailureHalfwayCountsAllKeys(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		store := halfway{calls: new(atomic.Int64)}
		cfg.Limits.BatchKeys = 3
		cfg.Store.Write = store
		cfg.Store.Change = store
		s := serve(t, cfg)
		const b = "/v1/buckets/tagged"
		for _, verb := range []string{":set-many", ":delete-many"} {
			a := s.expect("POST", b+verb, pairLines(10), 504, `"applied":4,"not_applied":5,"unknown":1,"failed":[{"key":"k4","outcome":"not applied"},{"key":"k5",`)
			if want := `"detail":"4 applied, 5 not applied, 1 unknown: `; !strings.Contains(a.body, want) || strings.Contains(a.body, "of 3 keys") {
				t.Errorf("got %s, want %s and no other counts", a.body, want)
			}
		}
		s.expect("POST", b+":set-many", `{"key":"old","value":"","expires":"2020-01-01T00:00:00Z"}`+pairLines(10), 504, `"applied":3,"not_applied":6,"unknown":1,"expired":1,"failed":[{"key":"k3",`)
		s.expect("POST", b+":set-many", pairLines(4)+`{"key":"old","value":"","expires":"2020-01-01T00:00:00Z"}`+pairLines(1), 504,
			`"applied":4,"not_applied":1,"unknown":1,"failed":[{"key":"old","outcome":"not applied"},`)
		s.stream(b+":set-many", pairLines(10), `"applied":4,"not_applied":1,"unknown":1,"unread":true,"failed"`)
	})
}
