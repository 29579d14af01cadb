package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/coordinator"
	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

const (
	asAdmin = "Authorization: Bearer admin"
	asTeam  = "Authorization: Bearer team" // an admin of the buckets whose names begin with Test
)

func apiWithUsers(t *testing.T) httpapi.Config {
	cfg := apiOf(t)
	cfg.Anonymous = roles{}
	cfg.Authenticate = func(_ context.Context, secret string) (httpapi.Access, error) {
		return roles{{Role: kv.RoleAdmin, Bucket: map[string]string{"admin": "*", "team": "Test*"}[secret]}}, nil
	}
	return cfg
}

// record collects the calls of a handler's callback.
type record struct {
	mu    sync.Mutex
	lines []string
}

func (r *record) add(args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, strings.TrimSpace(fmt.Sprintln(args...)))
}

func (r *record) expect(t *testing.T, want ...string) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.Equal(r.lines, want) {
		t.Errorf("got  %q\nwant %q", r.lines, want)
	}
}

// fixedSizes is a store whose buckets have these sizes. Without any, its nodes are too old to know them.
type fixedSizes struct {
	*coordinator.Coordinator
	sizes []kv.BucketSize
}

func (f fixedSizes) BucketSizes(context.Context) ([]kv.BucketSize, error) {
	return slices.Clone(f.sizes), nil
}

func (f fixedSizes) BucketSize(context.Context, string) (kv.BucketSize, error) {
	if f.sizes == nil {
		return kv.BucketSize{}, kv.ErrInvalid
	}
	return f.sizes[0], nil
}

func TestSizes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiWithUsers(t)
		cfg.Store.Buckets = fixedSizes{node.Coordinator(), []kv.BucketSize{
			{Name: "TestA", Bytes: 5, Quota: 9}, {Name: "TestB", Keys: 7, Bytes: 1, Estimated: true}, {Name: "other", Keys: 1, Bytes: 8},
		}}
		s := serve(t, cfg)
		s.expect("GET", "/v1/buckets?sizes=true", "", 200, `{"buckets":["TestA","TestB"],"sizes":[{"name":"TestA","keys":0,"bytes":5,"estimated":false,"quota":9,"quota_text":"9"},`+
			`{"name":"TestB","keys":7,"bytes":1,"estimated":true}]}`+"\n", asTeam)
		s.expect("GET", "/v1/buckets?sort=keys", "", 200, `{"buckets":["TestB","other","TestA"],"sizes":[{"name":"TestB"…`, asAdmin)
		s.expect("GET", "/v1/buckets?sort=bytes", "", 200, `{"buckets":["other","TestA","TestB"],"sizes":[{"name":"other"…`, asAdmin)
		s.expect("GET", "/v1/buckets?sort=size", "", 400, "want name, keys or bytes", asAdmin)
		s.expect("GET", "/v1/buckets/tagged?sizes=true", "", 200, `{"name":"tagged","hash_tags":true,"keys":0,"bytes":5,"estimated":false,"quota":9,"quota_text":"9"}`+"\n", asAdmin)

		cfg.Store.Buckets = fixedSizes{Coordinator: node.Coordinator()}
		serve(t, cfg).expect("GET", "/v1/buckets/tagged?sizes=true", "", 200, `{"name":"tagged","hash_tags":true}`+"\n", asAdmin)
	})
}

func TestOnlyAnAdminOfAllBucketsSetsQuotas(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := serve(t, apiWithUsers(t)), newBucket(t)
		s.expect("PATCH", b+"?quota=1GiB&ordered=true", "", 403, "access-denied", asTeam)
		for _, wrong := range []string{"-1", "much", "1e99", "99999999TiB"} {
			s.expect("PATCH", b+"?ordered=true&quota="+wrong, "", 400, "such as 10GiB", asAdmin)
		}
		for _, c := range []struct{ quota, want string }{{"1GiB", `,"quota":1073741824,"quota_text":"1073741824"`}, {"0", ""}} {
			s.expect("PATCH", b+"?quota="+c.quota, "", 204, "", asAdmin)
			testkit.Eventually(t, func() string {
				got := s.ask("GET", b+"?sizes=true", "", asTeam).body
				if strings.HasSuffix(got, `"hash_tags":false,"keys":0,"bytes":0,"estimated":false`+c.want+"}\n") {
					return ""
				}
				return got
			})
		}
	})
}

func TestTop(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiWithUsers(t)
		var asked record
		cfg.Top = func(_ context.Context, bucket string, rows int, mayRead func(string) bool) (kv.Top, error) {
			asked.add(rows, mayRead("other"), bucket)
			return kv.Top{Seconds: 5}, nil
		}
		s := serve(t, cfg)
		s.expect("GET", "/v1/top", "", 200, `{"seconds":5,…`, asTeam)
		s.expect("GET", "/v1/top?bucket=other&limit=3", "", 200, `{"seconds":5,…`, asAdmin)
		s.expect("GET", "/v1/top?bucket=other", "", 403, "access-denied", asTeam)
		s.expect("GET", "/v1/top?limit=1001", "", 400, "want 1 to 1000", asTeam)
		s.expect("GET", "/v1/top", "", 401, "unauthenticated")
		asked.expect(t, "10 false", "3 true other")
	})
}

func TestKeysAreCounted(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiWithUsers(t)
		var counted record
		cfg.CountKey = func(user, bucket, key string, write bool, valueBytes int) {
			if user == "ann" && bucket == t.Name() {
				counted.add(key, write, valueBytes)
			}
		}
		s, b := serve(t, cfg), newBucket(t)
		for _, request := range [][3]string{
			{"PUT", "/keys/a", "123"},
			{"GET", "/keys/a"},
			{"POST", ":set-many", `[{"key":"b","value":"12"}]`},
			{"POST", ":get-many", `["b","none"]`},
			{"POST", ":increment", `{"key":"n"}`},
			{"POST", ":change", `[{"key":"a","if_version":0}]`}, // a conflict
			{"POST", ":delete-many", `["b"]`},
			{"DELETE", "/keys/a"},
		} {
			s.ask(request[0], b+request[1], request[2], asTeam)
			s.ask(request[0], b+request[1], request[2]) // refused
		}
		counted.expect(t, "a true 3", "a false 3", "b true 2", "b false 2", "none false 0", "n true 0", "a false 0", "b true 0", "a true 0")
	})
}

func TestChangesOfBucketsAreAudited(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiWithUsers(t)
		var trail record
		cfg.Audit = func(a kv.Action, err error) {
			if a.Interface != "http" || !strings.HasPrefix(a.Address, "127.0.0.1:") || strings.Contains(fmt.Sprint(a, err), "mkv_") {
				t.Errorf("got %+v, %v, want the connection's address and no secret", a, err)
			}
			if err != nil {
				err = kv.CodeOf(err).Err("")
			}
			trail.add(a.User, a.Name, a.Object, a.Detail, err)
		}
		s := serve(t, cfg)
		const b = "/v1/buckets/TestAudit"
		s.expect("PUT", b, "", http.StatusCreated, "", asTeam, "X-Forwarded-For: 192.0.2.1")
		s.ask("PUT", b, "", asTeam) // changes nothing
		s.ask("GET", b, "", asTeam)
		s.ask("PUT", b+"?hash_tags=true", "", asTeam)
		s.ask("PATCH", b+"?quota=1%0AGiB", "", asTeam)
		s.ask("DELETE", "/v1/buckets/other", "", asTeam)
		s.ask("DELETE", b, "", "Authorization: mkv_secret")
		s.ask("DELETE", b, "", asTeam)
		trail.expect(t,
			"ann bucket create TestAudit  <nil>",
			"ann bucket create TestAudit hash_tags=true "+kv.ErrExists.Error(),
			"ann bucket set TestAudit quota=1%0AGiB access denied",
			"ann bucket delete other  access denied",
			"bucket delete TestAudit  access denied",
			"ann bucket delete TestAudit  <nil>")
	})
}
