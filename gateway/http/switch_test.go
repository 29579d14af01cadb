package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/coordinator/admin"
	"github.com/manykv/manykv/coordinator/wire"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

const loadedKeys = `["a","b","c","d","e","f"]`

// withContents returns a bucket whose loadedKeys have the value "old". Its sibling with the suffix "-next" has "new".
func withContents(t *testing.T) (s *site, bucket string) {
	t.Helper()
	s, bucket = withBucket(t)
	t.Cleanup(func() {
		for _, suffix := range []string{"-next", "-kept"} {
			_ = node.Coordinator().DeleteBucket(context.Background(), t.Name()+suffix) // it may not exist
		}
	})
	s.load(bucket, "old")
	s.load(bucket+"-next", "new")
	return s, bucket
}

func (s *site) load(bucket, value string) {
	s.t.Helper()
	var pairs strings.Builder
	for _, key := range "abcdef" {
		fmt.Fprintf(&pairs, "{\"key\":\"%c\",\"value\":%q}\n", key, value)
	}
	s.ask("PUT", bucket, "")
	s.expect("POST", bucket+":set-many", pairs.String(), 200, "…")
}

// replaceDirectly replaces a bucket without the gateway, and without counting.
func replaceDirectly(ctx context.Context, c *coordinator.Coordinator, name, with string, o kv.ReplaceOptions) error {
	handle, err := c.OpenBucket(ctx, with)
	if err != nil {
		return err
	}
	return admin.Switch(ctx, c.Buckets, wire.BucketRequest{Op: wire.BucketReplace, Name: name, Source: with, ID: handle, ReplaceOptions: o})
}

// swap exchanges the two buckets of withContents without the gateway, whose cached handles become outdated.
func swap(t *testing.T) {
	next, kept := t.Name()+"-next", t.Name()+"-kept"
	if err := replaceDirectly(t.Context(), node.Coordinator(), t.Name(), next, kv.ReplaceOptions{KeepAs: kept}); err != nil {
		t.Error(err)
	}
	if err := node.Coordinator().RenameBucket(t.Context(), kept, next); err != nil {
		t.Error(err)
	}
}

func TestReplaceAndRename(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withContents(t)
		other, name := serve(t, apiOf(t)), t.Name()
		other.expect("POST", b+":replace", "", 400, "lacks the parameter")
		other.expect("POST", b+":replace?with=a:b", "", 400, "not allowed")
		other.expect("POST", b+":replace?with=none", "", 404, "no-such-bucket")
		other.expect("POST", b+":rename?to="+name+"-next", "", 409, "exists")
		etag := s.expect("GET", b+"/keys/a", "", 200, "old").Header.Get("Etag")
		other.expect("POST", b+":replace?with="+name+"-next&keep_as=", "", 400, "keep_as is empty")
		other.expect("POST", b+":replace?with="+name+"-next&keep_as="+name+"-kept", "", 204, "")
		s.expect("PUT", b+"/keys/a", "late", 412, "conflict", "If-Match: "+etag)
		s.expect("GET", b+"/keys/a", "", 200, "new", "If-None-Match: "+etag)
		s.expect("PUT", b+"-next/keys/a", "late", 404, "no-such-bucket")
		s.expect("GET", b+"-kept/keys/a", "", 200, "old")

		other.expect("POST", b+"-kept:rename?to="+name+"-next", "", 204, "")
		s.expect("GET", b+"-kept/keys/a", "", 404, "no-such-bucket")
		s.expect("POST", b+"-next:delete-many", loadedKeys, 200, `{"applied":6,"removed":6}…`)
		other.expect("POST", b+":replace?with="+name+"-next", "", 400, "empty")
		other.expect("POST", b+":replace?allow_empty=true&with="+name+"-next", "", 204, "")
		s.expect("GET", b+":count", "", 200, `{"count":0}…`)
	})
}

func TestAReplacementNeedsEnoughPairs(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withContents(t)
		with := func(suffix string) string { return b + ":replace?with=" + t.Name() + suffix }
		s.expect("POST", b+"-next:delete-many", `["a","b","c"]`, 200, "…")
		s.expect("POST", with("-next"), "", 400, "3, want at least 6 (90% of 6); if they are complete, add min_pairs=3")
		s.expect("POST", with("-next"), "", 400, "want at least 6", keyed(t, "first"))
		s.expect("POST", with("-next")+"&allow_empty=true", "", 400, "want at least 6")
		s.expect("POST", with("-next")+"&min_pairs=4", "", 400, "want at least 4")
		s.expect("POST", with("-next")+"&min_pairs=half", "", 400, "want a whole number of pairs")
		s.expect("POST", with("-next")+"&min_pairs=", "", 400, "min_pairs is empty")
		s.expect("GET", b+"/keys/a", "", 200, "old")
		s.expect("POST", with("-next")+"&min_pairs=50%25", "", 204, "")
		s.expect("GET", b+":count", "", 200, `{"count":3}…`)

		// The three pairs may return after a larger load, but not once they have shrunk.
		for _, shrunk := range []bool{false, true} {
			s.load(b+"-next", "larger")
			s.expect("POST", with("-next")+"&keep_as="+t.Name()+"-kept", "", 204, "")
			if shrunk {
				s.expect("DELETE", b+"-kept/keys/d", "", 204, "")
				s.expect("POST", with("-kept"), "", 400, "2, want at least 3 (90% of 3)")
			} else {
				s.expect("POST", with("-kept"), "", 204, "")
			}
		}
		s.expect("GET", b+":count", "", 200, `{"count":6}…`)
	})
}

func TestASwitchNeedsRightsForAllNames(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, b := withContents(t)
		var trail record
		cfg, name := apiOf(t), t.Name()
		cfg.Audit = func(a kv.Action, err error) {
			trail.add(a.Name, strings.ReplaceAll(a.Object+" "+a.Detail, name, "B"), err == nil)
		}
		cfg.Anonymous = roles{{Role: kv.RoleAdmin, Bucket: name + "*"}, {Role: kv.RoleWrite, Bucket: kv.AllBuckets}}
		s := serve(t, cfg)
		for _, path := range []string{b + ":replace?with=x", b + ":replace?keep_as=x&with=" + name + "-next", b + ":rename?to=x", "/v1/buckets/x:rename?to=" + name} {
			s.expect("POST", path, "", 403, "access-denied", keyed(t, ""))
		}
		s.expect("POST", b+":replace?with="+name+"-next", "", 204, "")
		trail.expect(t, `bucket replace B with="x" keep_as="" false`, `bucket replace B with="B-next" keep_as="x" false`,
			`bucket rename x from="B" false`, `bucket rename B from="x" false`, `bucket replace B with="B-next" keep_as="" true`)
	})
}

func TestRetriesDoNotReachNewContents(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withContents(t)
		s.expect("PUT", b+"/keys/a", "written", 204, "", keyed(t, "set"))
		loseResponse(t, "set", 0)
		for range 2 {
			s.expect("POST", fmt.Sprintf("%s:replace?with=%[2]s-next&keep_as=%[2]s-kept", b, t.Name()), "", 204, "", keyed(t, "swap"))
			loseResponse(t, "swap", 0)
			s.load(b+"-next", "later")
		}
		s.expect("PUT", b+"/keys/a", "written", 204, "", keyed(t, "set"))
		s.expect("GET", b+"/keys/a", "", 200, "new")
	})
}

func TestCursorsBelongToTheirContents(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withContents(t)
		for _, ordered := range []string{"false", "true"} {
			s.expect("PATCH", b+"?ordered="+ordered, "", 204, "")
			s.expect("PATCH", b+"-next?ordered="+ordered, "", 204, "")
			var page httpapi.Keys
			testkit.Must(t, json.Unmarshal([]byte(s.ask("GET", b+"/keys?limit=2", "").body), &page))
			s.expect("GET", b+"/keys?cursor="+page.Next, "", 200, "…")
			swap(t)
			s.expect("GET", b+"/keys?cursor="+page.Next, "", 400, "start again without a cursor")
		}
	})
}

// interruptedPages calls a function after each page of keys.
type interruptedPages struct {
	httpapi.Reads
	after func()
}

func (r interruptedPages) ListFiltered(ctx context.Context, bucket, cursor uint64, f coordinator.Filter) (coordinator.Page, error) {
	defer r.after()
	return r.Reads.ListFiltered(ctx, bucket, cursor, f)
}

func TestASwitchBetweenTheCallsOfARequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		_, b := withContents(t)
		var armed atomic.Bool
		interrupt := func() {
			if armed.Swap(false) {
				swap(t)
			}
		}
		cfg := apiOf(t)
		cfg.Limits.BatchKeys = 2
		cfg.CountKey = func(string, string, string, bool, int) { interrupt() }
		reads := interruptedPages{cfg.Store.Reading(kv.Linearizable, nil), interrupt}
		cfg.Store.Reading = func(kv.Level, func(time.Duration)) httpapi.Reads { return reads }
		s := serve(t, cfg)
		for _, c := range [][2]string{{":get-many", "new"}, {":preview", "old"}} {
			armed.Store(true)
			if got := s.ask("POST", b+c[0], loadedKeys).body; strings.Count(got, c[1]) != 6 || strings.Count(got, "key") != 6 {
				t.Errorf("%s: got %s, want six times %q", c[0], got, c[1])
			}
		}
		armed.Store(true)
		s.expect("POST", b+":delete-many", loadedKeys, 409, `"applied":2,"not_applied":4`)
		s.expect("GET", b+":count", "", 200, `{"count":6}…`)
		armed.Store(true)
		s.expect("GET", b+":count", "", 200, `{"count":4}…`)
	})
}

func TestEventsContinueAfterASwitch(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withContents(t)
		live := s.listen(t, b+"/events?prefix=a", "")
		s.expect("PUT", b+"/keys/a", "before", 204, "")
		live.expect(`set {"key":"a","value":"before"`)
		swap(t)
		resumed := s.listen(t, b+"/events?prefix=a", live.id)
		for _, l := range []*listener{live, resumed} {
			l.expect("reset")
			l.expect(`set {"key":"a","value":"new"`)
			l.expect("ready")
		}
		s.expect("PUT", b+"/keys/a", "after", 204, "")
		live.expect(`set {"key":"a","value":"after"`)
		s.expect("POST", b+":rename?to="+t.Name()+"-kept", "", 204, "")
		live.expect(`end {"status":404`)
	})
}

func TestRequestsRaceWithSwitches(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withContents(t)
		var stopped atomic.Bool
		var clients sync.WaitGroup
		for _, path := range []string{":get-many", ":preview", ":get-many?read=stale"} {
			clients.Go(func() {
				for !stopped.Load() {
					if got := s.ask("POST", b+path, loadedKeys).body; strings.Count(got, "old") != 6 && strings.Count(got, "new") != 6 {
						t.Errorf("%s: got %s", path, got)
					}
				}
			})
		}
		var sent, applied int64
		clients.Go(func() {
			for ; !stopped.Load(); sent++ {
				s.expect("POST", b+":increment", `{"key":"n"}`, 200, "…")
				if a := s.ask("POST", b+":increment", `{"key":"n"}`, keyed(t, fmt.Sprint(sent))); a.StatusCode == 200 {
					sent++
				} else if a.StatusCode != 409 {
					t.Errorf("with a key: got %s, want 200 or 409", a.body)
				}
			}
		})
		for range 20 {
			swap(t)
			s.expect("POST", b+":increment", `{"key":"n","delta":0}`, 200, "…") // gives the clients a turn
		}
		stopped.Store(true)
		clients.Wait()
		for _, bucket := range []string{b, b + "-next"} {
			var sum httpapi.Sum
			testkit.Must(t, json.Unmarshal([]byte(s.ask("POST", bucket+":increment", `{"key":"n","delta":0}`).body), &sum))
			applied += sum.Value
		}
		if applied != sent {
			t.Errorf("both contents together have %d increments, want %d", applied, sent)
		}
	})
}
