package httpapi_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// failing is a store whose writes fail.
type failing struct{ err error }

func (f failing) SetManyFor(context.Context, uint64, []kv.Pair, time.Duration) error { return f.err }
func (f failing) Increment(context.Context, uint64, string, int64) (int64, error)    { return 0, f.err }
func (f failing) Remove(context.Context, uint64, []string) (int, error)              { return 0, f.err }
func (f failing) Change(context.Context, uint64, []kv.Change) (uint64, error)        { return 0, f.err }
func (f failing) ChangeMany(context.Context, uint64, []kv.Change) error              { return f.err }

// TestOutcomes: the client learns for each key whether it was written.
func TestOutcomes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		f := failing{&kv.BatchError{Op: "set-many", Err: kv.ErrUnavailable, Outcomes: []kv.Outcome{kv.OutcomeApplied, kv.OutcomeNotApplied, kv.OutcomeUnknown}}}
		cfg.Store.Write, cfg.Store.Change = f, f
		s := serve(t, cfg)
		const b, three = "/v1/buckets/tagged", `"applied":1,"not_applied":1,"unknown":1,"failed":[{"key":"b","outcome":"not applied"},{"key":"c","outcome":"unknown"}]}`
		a := s.expect("POST", b+":set-many", `{"key":"a","value":""}{"key":"b","value":""}{"key":"c","value":""}`, 503, three)
		if a.Header.Get("Retry-After") == "" {
			t.Error("no Retry-After with status 503")
		}
		s.expect("POST", b+":delete-many", `["a","b","c"]`, 503, three)
		for err, status := range map[error]int{
			kv.ErrUnknown: 504, kv.ErrUnavailable: 503, kv.ErrBusy: 503, kv.ErrConflict: 409, kv.ErrTooLarge: 413, kv.ErrInvalid: 400, errors.New("other"): 504,
			kv.ErrNoSpace: 507,
		} {
			cfg.Store.Change = failing{fmt.Errorf("%w: because", err)}
			s := serve(t, cfg)
			s.expect("PUT", b+"/keys/k", "v", status, `because"`)
		}
	})
}

// TestMemoryIsBounded: bodies that are being received count towards the budget, and release their memory.
func TestMemoryIsBounded(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		cfg.RequestBytes, cfg.Limits.BatchBytes = 1<<20, 1<<20
		s, h := open(t, cfg)
		const k = "/v1/buckets/tagged/keys/large"
		half := strings.Repeat("x", 700<<10)
		body, more := io.Pipe()
		r, err := http.NewRequestWithContext(t.Context(), "PUT", s.url+k, body)
		testkit.Must(t, err)
		ended := make(chan error, 1)
		go func() {
			answer, err := http.DefaultTransport.RoundTrip(r)
			if err == nil {
				err = errors.Join(answer.Body.Close(), map[bool]error{false: errors.New(answer.Status)}[answer.StatusCode == 204])
			}
			ended <- err
		}()
		_, err = io.WriteString(more, half)
		testkit.Must(t, err)
		testkit.Eventually(t, func() string {
			if got := h.Receiving(); got != int64(len(half)) {
				return fmt.Sprintf("%d bytes are received, want %d", got, len(half))
			}
			return ""
		})
		s.expect("PUT", k, half, 503, `"code":"busy"`)
		s.expect("PUT", "/v1/buckets/tagged/keys/small", "x", 204, "")
		testkit.Must(t, more.Close())
		testkit.Must(t, <-ended)
		if n := h.Receiving(); n != 0 {
			t.Errorf("%d bytes are not given back", n)
		}
		s.expect("PUT", k, half, 204, "")
		s.expect("GET", k, "", 200, half)
	})
}

func TestTooManyRequests(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		cfg.Requests, cfg.Watches = 2, 1
		s := serve(t, cfg)
		watching := s.listen(t, "/v1/buckets/tagged/events", "")
		s.expect("GET", "/v1/buckets/tagged/events", "", 503, "serves the maximum of 1 watches")
		s.expect("GET", "/v1/buckets/tagged/keys/none", "", 404, "")
		watching.stop()
		testkit.Eventually(t, func() string {
			if again := s.ask("GET", "/v1/buckets/tagged/events?from=x", ""); again.StatusCode != 400 {
				return "the place of a watch is not given back: " + again.body
			}
			return ""
		})
	})
}

// TestCloseEndsWatches: closing a node does not wait for watches.
func TestCloseEndsWatches(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, h := open(t, apiOf(t))
		l := s.listen(t, "/v1/buckets/tagged/events", "")
		h.Close()
		l.expect(`end {"status":503`)
		for l.in.Scan() {
		}
		testkit.Must(t, l.in.Err())
		s.expect("GET", "/v1/buckets/tagged", "", 503, "closing")
	})
}

// TestBodiesArriveAsTheyAre: chunked, and after 100 Continue.
func TestBodiesArriveAsTheyAre(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		c, err := virtual.Dial(t.Context(), "tcp", strings.TrimPrefix(s.url, "http://"))
		testkit.Must(t, err)
		defer c.Close()
		in := bufio.NewReader(c)
		expect := func(request string, status int) {
			t.Helper()
			_, err := io.WriteString(c, request)
			testkit.Must(t, err)
			answer, err := http.ReadResponse(in, nil)
			testkit.Must(t, err)
			if answer.StatusCode != status {
				t.Errorf("%q: got %s, want %d", request, answer.Status, status)
			}
		}
		expect("PUT "+b+"/keys/chunks HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n", 204)
		expect("PUT "+b+"/keys/agreed HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\nExpect: 100-continue\r\n\r\n", 100)
		expect("x", 204)
		s.expect("POST", b+":get-many", `["chunks","agreed"]`, 200, `[{"key":"chunks","value":"abcde"},`+"\n"+`{"key":"agreed","value":"x"}]`+"\n")
		expect("PUT "+b+"/keys/agreed HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999\r\nExpect: 100-continue\r\n\r\n", 413)
	})
}

// TestSlowBodies: a client that sends a body too slowly receives an error, and cannot hold memory.
func TestSlowBodies(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, h := open(t, apiOf(t))
		h.SetBodyTime(100 * time.Millisecond)
		for _, begin := range []string{"", "x"} {
			c, err := virtual.Dial(t.Context(), "tcp", strings.TrimPrefix(s.url, "http://"))
			testkit.Must(t, err)
			defer c.Close()
			testkit.Must(t, c.SetDeadline(time.Now().Add(startTime)))
			_, err = io.WriteString(c, "PUT /v1/buckets/tagged/keys/slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n"+begin)
			testkit.Must(t, err)
			answer, err := http.ReadResponse(bufio.NewReader(c), nil)
			testkit.Must(t, err)
			if answer.StatusCode != http.StatusRequestTimeout || h.Receiving() != 0 {
				t.Errorf("after %q: got %s, %d bytes are held, want status 408", begin, answer.Status, h.Receiving())
			}
		}
	})
}
