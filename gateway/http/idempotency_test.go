package httpapi_test

import (
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/internal/testkit/virtual"
)

// keyed returns a header with a key that no other test has.
func keyed(t *testing.T, name string) string { return "Idempotency-Key: " + t.Name() + name }

func TestARepeatedWriteGetsTheFirstResponse(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		other := serve(t, apiOf(t)) // like another node, it does not have the pending responses of s
		for _, c := range []struct {
			method, path, body, condition string
			status                        int
			want                          string
		}{
			{"POST", ":increment", `{"key":"n","delta":5}`, "", 200, "{\"value\":5,\"value_text\":\"5\"}\n"},
			{"PUT", "/keys/k", "first", "If-None-Match: *", 204, ""},
			{"PUT", "/keys/k", "second", "If-None-Match: *", 412, "nothing was changed"},
			{"PUT", "/keys/large", strings.Repeat("v", 600_000), "", 204, ""},
			{"DELETE", "/keys/k", "", "If-Match: *", 204, ""},
			{"DELETE", "/keys/k", "", `If-Match: "1", "2"`, 412, "does not exist"},
			{"POST", ":set-many", `[{"key":"a","value":"1"},{"key":"b","value":"2","ttl":60}]`, "", 200, "{\"applied\":2}\n"},
			{"POST", ":delete-many", `["a","b","c"]`, "", 200, "{\"applied\":3,\"removed\":2}\n"},
			{"POST", ":change", `[{"key":"c","if_version":0,"value":"x"}]`, "", 200, `{"version":…`},
			{"POST", ":increment", `{"key":"c"}`, "", 400, "number"},
		} {
			key := keyed(t, c.method+c.path+c.condition+c.body[:min(len(c.body), 20)])
			first := s.expect(c.method, b+c.path, c.body, c.status, c.want, key, c.condition)
			again := other.expect(c.method, b+c.path, c.body, c.status, c.want, key, c.condition)
			if again.body != first.body || again.Header.Get("Etag") != first.Header.Get("Etag") ||
				first.Header.Get("Idempotent-Replayed") != "" || again.Header.Get("Idempotent-Replayed") != "true" {
				t.Errorf("%s %s: first %v %q, then %v %q", c.method, c.path, first.Header, first.body, again.Header, again.body)
			}
		}
		s.expect("GET", b+"/keys/n", "", 200, "5")

		s.expect("DELETE", b, "", 204, "", keyed(t, "bucket"))
		s.expect("PUT", b, "", 201, "")
		other.expect("DELETE", b, "", 204, "", keyed(t, "bucket"))
		s.expect("GET", b+":count", "", 200, "{\"count\":0}\n")
	})
}

func TestAKeyBelongsToOneRequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		key := keyed(t, "")
		s.expect("PUT", b+"/keys/k", "1", 204, "", key)
		s.expect("PUT", b+"/keys/k", "1", 204, "", `Idempotency-Key: "`+t.Name()+`"`)
		s.expect("PUT", b+"/keys/k", "2", 422, "key-reused", key)
		s.expect("PUT", b+"/keys/other", "1", 422, "key-reused", key)
		s.expect("PUT", b+"/keys/k", "1", 422, "key-reused", key, "Manykv-TTL: 5")
		s.expect("DELETE", b+"/keys/k", "1", 422, "key-reused", key)
		s.expect("GET", b+"/keys/k", "", 200, "1", key)

		s.expect("PUT", b+"/keys/k", "2", 400, "1 to 255 bytes", `Idempotency-Key: ""`)
		s.expect("PUT", b+"/keys/k", "2", 400, "1 to 255 bytes", keyed(t, strings.Repeat("x", 255)))
		s.expect("PUT", b+"/keys/k", "2", 400, "want one key", keyed(t, "a"), keyed(t, "b"))
		s.expect("POST", b+":delete-many", `["k"`+strings.Repeat(`,"k"`, 10_000)+"]", 413, "at most 10000", keyed(t, "delete"))
		s.expect("POST", b+":set-many", strings.Repeat(`{"key":"k","value":"2"}`+"\n", 10_001), 413, "at most 10000", keyed(t, "set"))
		s.expect("GET", b+"/keys/k", "", 200, "1")
	})
}

func TestConcurrentAttemptsAreAppliedOnce(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		sites := []*site{s, serve(t, apiOf(t))}
		for sum := range strings.FieldsSeq("1 2 3 4 5 6 7 8") {
			var attempts sync.WaitGroup
			for i := range 6 {
				attempts.Go(func() {
					sites[i%2].expect("POST", b+":increment", `{"key":"n"}`, http.StatusOK, `{"value":`+sum+`,"value_text":"`+sum+`"}`+"\n", keyed(t, sum))
				})
			}
			attempts.Wait()
		}
	})
}
