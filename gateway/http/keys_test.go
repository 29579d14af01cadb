package httpapi_test

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/manykv/manykv/coordinator"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// TestKeysAreBytesOfThePath: every key has its own URL, regardless of how others interpret the path.
func TestKeysAreBytesOfThePath(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for path, key := range map[string]string{
			"?key=":                   "",
			"?key=.":                  ".",
			"?key=..":                 "..",
			"?key=a%2Fb%20c%2B":       "a/b c+",
			"%2E":                     ".",
			"a":                       "a",
			"a/b":                     "a/b",
			"a//b":                    "a//b",
			"/":                       "/",
			"../x":                    "../x",
			"..":                      "..",
			"a/./b/":                  "a/./b/",
			"%2e%2e%2Fy":              "../y",
			"%25":                     "%",
			"%252F":                   "%2F",
			"a%3Fb%23c":               "a?b#c",
			"a+b%20c":                 "a+b c",
			"%E2%82%AC":               "€",
			"%0A%22%3Cscript%3E":      "\n\"<script>",
			"a:get-many":              "a:get-many",
			"keys/keys/":              "keys/keys/",
			strings.Repeat("a", 4096): strings.Repeat("a", 4096),
		} {
			s.expect("PUT", b+"/keys/"+path, "the value of "+key, 204, "")
			s.expect("GET", b+"/keys/"+path, "", 200, "the value of "+key)
			found, err := node.Coordinator().OpenBucket(t.Context(), strings.TrimPrefix(b, "/v1/buckets/"))
			testkit.Must(t, err)
			pairs, err := node.Coordinator().GetMany(t.Context(), found, []string{key})
			testkit.Must(t, err)
			if pairs[0] == nil || string(pairs[0].Value) != "the value of "+key {
				t.Errorf("path %.40q: the store does not have key %.40q", path, key)
			}
		}
		s.expect("GET", b+"/keys/a%2Fb", "", 200, "the value of a/b")
		s.expect("GET", b+"/keys/", "", 200, "the value of ")
		s.expect("GET", b+"/keys/A", "", 404, `"code":"no-such-key"`)
		s.expect("PUT", b+"/keys/%ff", "", 400, "not valid UTF-8")
		s.expect("PUT", b+"/keys/"+strings.Repeat("a", 4097), "", 413, "at most 4096 are allowed")
	})
}

func TestVersions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		k := b + "/keys/k"
		s.expect("PUT", k, "old", 412, `"code":"conflict"`, `If-Match: *`)
		first := s.expect("PUT", k, "one", 204, "", "If-None-Match: *").Header.Get("ETag")
		s.expect("PUT", k, "two", 412, "nothing was changed", "If-None-Match: *")
		if got := s.expect("GET", k, "", 200, "one").Header.Get("ETag"); got != first {
			t.Errorf("got ETag %s after PUT had %s", got, first)
		}
		s.expect("GET", k, "", 304, "", "If-None-Match: "+first)
		s.expect("GET", k, "", 304, "", "If-None-Match: *")
		second := s.expect("PUT", k, "two", 204, "", "If-Match: "+first).Header.Get("ETag")
		s.expect("PUT", k, "three", 412, "conflict", "If-Match: "+first)
		s.expect("DELETE", k, "", 412, "conflict", "If-Match: "+first)
		s.expect("GET", k, "", 200, "two", "If-None-Match: "+first)
		s.expect("PUT", k, "four", 204, "", "If-Match: *")
		third := s.ask("GET", k, "").Header.Get("ETag")
		s.expect("DELETE", k, "", 412, "conflict", "If-Match: "+second)
		s.expect("DELETE", k, "", 204, "", "If-Match: "+third)
		s.expect("DELETE", k, "", 204, "")
		s.expect("GET", k, "", 404, "no-such-key")
		s.expect("PUT", k, "", 400, "want one of them", "If-None-Match: *", "If-Match: *")
	})
}

// A value that takes several log entries has a version, too.
func TestLargeValuesHaveVersions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		k, large := b+"/keys/k", strings.Repeat("v", kv.MaxCommandBytes)
		first := s.expect("PUT", k, large+"1", 204, "").Header.Get("ETag")
		second := s.expect("PUT", k, large+"2", 204, "").Header.Get("ETag")
		if got := s.expect("HEAD", k, "", 200, "").Header.Get("ETag"); first == second || got != second {
			t.Errorf("got ETag %s after two PUTs had %s and %s", got, first, second)
		}
	})
}

// versionless answers like a shard that does not know the version of a change.
type versionless struct{ *coordinator.Sessions }

func (versionless) Change(context.Context, uint64, []kv.Change) (uint64, error) { return 0, nil }

func TestAnUnknownVersionIsNoETag(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		cfg.Store.Change = versionless{}
		if got := serve(t, cfg).expect("PUT", newBucket(t)+"/keys/k", "v", 204, "").Header.Values("ETag"); got != nil {
			t.Errorf("got ETag %q, want none", got)
		}
	})
}

// TestConditions compares tags as in RFC 9110, section 13.1. N stands for the key's version.
func TestConditions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		k := b + "/keys/k"
		const is, isNot, malformed = 0, 1, 2
		asks := []struct {
			method, header string
			status         [3]int
		}{
			{"GET", "If-None-Match", [3]int{304, 200, 200}},
			{"HEAD", "If-None-Match", [3]int{304, 200, 200}},
			{"GET", "If-Match", [3]int{200, 412, 400}},
			{"PUT", "If-None-Match", [3]int{412, 204, 400}},
			{"PUT", "If-Match", [3]int{204, 412, 400}},
			{"DELETE", "If-None-Match", [3]int{412, 204, 400}},
			{"DELETE", "If-Match", [3]int{204, 412, 400}},
		}
		for tags, kind := range map[string]int{
			`*`:                        is,
			`"N"`:                      is,
			`W/"N"`:                    is, // some proxies add W/ when they compress responses
			`N`:                        is,
			`"N0", "a,b" ,,W/"c","N"`:  is,
			`"N0"`:                     isNot,
			`"0N"`:                     isNot,
			`"0", ""`:                  isNot,
			`"another-program's", "é"`: isNot,
			`"with spaces"`:            malformed,
			`"N`:                       malformed,
			`Na`:                       malformed,
			`W/N`:                      malformed,
			`"N""N"`:                   malformed,
			`"N", *`:                   malformed,
			`,`:                        malformed,
		} {
			for _, ask := range asks {
				now := strings.Trim(s.ask("PUT", k, "v").Header.Get("ETag"), `"`)
				condition := ask.header + ": " + strings.ReplaceAll(tags, "N", now)
				if a := s.ask(ask.method, k, "", condition); a.StatusCode != ask.status[kind] {
					t.Errorf("%s with %s: got %d %s, want %d", ask.method, condition, a.StatusCode, a.body, ask.status[kind])
				}
			}
		}
		s.expect("DELETE", k, "", 204, "")
		s.expect("DELETE", k, "", 204, "", "If-None-Match: *")
		s.expect("PUT", k, "v", 412, "does not exist", `If-Match: "1", "2"`)
		s.expect("PUT", k, "v", 412, "does not exist", `If-Match: "0"`)
		s.expect("DELETE", k, "", 412, "does not exist", `If-Match: "0"`)
		s.expect("GET", k, "", 404, "no-such-key", `If-Match: "1"`)
		s.expect("PUT", k, "v", 204, "", `If-None-Match: "1"`)
	})
}

// TestShortenedPaths: many clients remove "." and ".." from the end of a path.
func TestShortenedPaths(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for _, c := range []struct {
			method, path string
			status       int
			says         string
		}{
			{"PUT", "/keys/", 400, "for the empty key use keys/?key="},
			{"DELETE", "/keys/", 400, "use keys/?key=."},
			{"GET", "/keys/", 404, "use keys/?key=."},
			{"GET", "/", 404, "use keys/?key=.."},
			{"PUT", "/", 404, "use keys/?key=.."},
			{"DELETE", "/", 404, "use keys/?key=.."},
			{"PUT", "/keys/a?key=b", 400, "want none"},
		} {
			s.expect(c.method, b+c.path, "", c.status, c.says)
		}
		s.expect("PUT", b+"/keys/?key=.", "v", 204, "")
		s.expect("GET", b+"/keys", "", 200, `{"keys":["."]}`+"\n")
		s.expect("DELETE", b+"/keys/?key=.", "", 204, "")
		s.expect("GET", b+"/keys/?key=.", "", 404, `has no key \".\""`)
	})
}

// TestCaches: caches store only values, and must revalidate them.
func TestCaches(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		tag := s.ask("PUT", b+"/keys/k", "v").Header.Get("ETag")
		for _, c := range []struct{ method, path, header, want string }{
			{"GET", b + "/keys/k", "", "private, no-cache"},
			{"HEAD", b + "/keys/k", "", "private, no-cache"},
			{"GET", b + "/keys/k", "If-None-Match: " + tag, "private, no-cache"},
			{"GET", b + "/keys/k", `If-Match: "1"`, "no-store"},
			{"GET", b + "/keys/none", "", "no-store"},
			{"HEAD", b + "/keys/none", "", "no-store"},
			{"PUT", b + "/keys/k", "", "no-store"},
			{"DELETE", b + "/keys/k", "", "no-store"},
			{"OPTIONS", b + "/keys/k", "", "no-store"},
			{"GET", b + "/keys", "", "no-store"},
			{"GET", b + ":count", "", "no-store"},
			{"GET", b, "", "no-store"},
			{"HEAD", b + "/events", "", "no-store"},
			{"GET", "/v1/buckets", "", "no-store"},
			{"GET", "/v1/openapi.json", "", "no-store"},
			{"GET", "/v1/none", "", "no-store"},
		} {
			if a := s.ask(c.method, c.path, "", c.header); strings.Join(a.Header.Values("Cache-Control"), ", ") != c.want {
				t.Errorf("%s %s %s: %d with Cache-Control %q, want %q", c.method, c.path, c.header, a.StatusCode, a.Header.Values("Cache-Control"), c.want)
			}
		}
	})
}

func TestPairsExpire(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/k", "v", 204, "", "Manykv-TTL: 1.9")
		answer := s.ask("GET", b+"/keys/k", "")
		if left, err := strconv.ParseFloat(answer.Header.Get("Manykv-TTL"), 64); answer.StatusCode != 200 || err != nil || left < 1.8 || left > 1.9 {
			t.Errorf("got %s with a TTL of %v, %v, want nearly 1.9 s", answer.Status, left, err)
		}
		testkit.Await(t, "the pair has expired", func() bool { return s.ask("GET", b+"/keys/k", "").StatusCode == 404 })
		s.expect("PUT", b+"/keys/k", "v", 204, "", "Manykv-TTL: 9000")
		s.expect("PUT", b+"/keys/k", "v", 204, "")
		if left, ok := s.ask("GET", b+"/keys/k", "").Header["Manykv-Ttl"]; ok {
			t.Errorf("a value that was set without a TTL has %s", left)
		}
		for _, wrong := range []string{"0", "-1", "1h", "NaN", "1e300"} {
			s.expect("PUT", b+"/keys/k", "", 400, "want seconds, more than 0", "Manykv-TTL: "+wrong)
		}
	})
}

// TestValuesAreBytes: browsers must not execute values.
func TestValuesAreBytes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		page := "<script>alert(1)</script>\x00\xff"
		s.expect("PUT", b+"/keys/p.html", page, 204, "", "Content-Type: text/html")
		head := s.expect("GET", b+"/keys/p.html", "", 200, page).Header
		for name, want := range map[string]string{
			"Content-Type": "application/octet-stream", "X-Content-Type-Options": "nosniff", "Cross-Origin-Resource-Policy": "same-origin",
			"Cache-Control": "private, no-cache",
		} {
			if got := head.Get(name); got != want {
				t.Errorf("%s: %q, want %q", name, got, want)
			}
		}
		if n := s.expect("HEAD", b+"/keys/p.html", "", 200, "").ContentLength; n != int64(len(page)) {
			t.Errorf("HEAD says %d bytes, want %d", n, len(page))
		}
		large := strings.Repeat("0123456789abcdef", 8<<16)
		s.expect("PUT", b+"/keys/large", large, 204, "")
		s.expect("GET", b+"/keys/large", "", 200, large)
		s.expect("PUT", b+"/keys/large", large+"x", 413, "at most 8388608 are allowed")
		s.expect("GET", b+"/keys/empty", "", 404, "")
		s.expect("PUT", b+"/keys/empty", "", 204, "")
		s.expect("GET", b+"/keys/empty", "", 200, "")
	})
}

func TestWrongRequests(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for _, c := range []struct {
			method, path string
			status       int
			says         string
		}{
			{"GET", "/v1", 404, "no-such-path"},
			{"GET", "/v1/buckets/" + strings.Repeat("b", 256) + "/keys/k", 400, "1 to 255 are allowed"},
			{"GET", "/v1/buckets/none/keys/k", 404, `"code":"no-such-bucket"`},
			{"PUT", "/v1/buckets/none/keys/k", 404, `"code":"no-such-bucket"`},
			{"GET", "/v1/buckets//keys/k", 400, "an empty bucket name"},
			{"GET", "/v1/buckets/a%3Ab/keys/k", 400, "':' are not allowed"},
			{"PATCH", b + "/keys/k", 405, "want DELETE, GET, PUT"},
			{"GET", b + ":get-many", 405, "want POST"},
			{"POST", b + ":get-many/keys/k", 404, "no-such-path"},
			{"POST", b + ":forget-many", 404, "no-such-path"},
			{"GET", b + "/keys/k?raed=stale", 400, `parameter \"raed\", want read`},
			{"DELETE", b + "/keys/k?read=stale", 400, "want none"},
			{"GET", b + "/keys/k?read=stale&read=lease", 400, "2 times, want once"},
			{"GET", b + "/keys/k?read=fresh", 400, "want linearizable, leader, lease or stale"},
			{"GET", b + "/keys/k?read=%zz", 400, "invalid query"},
		} {
			s.expect(c.method, c.path, "", c.status, c.says)
		}
	})
}

func TestAllowedMethods(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for path, want := range map[string]string{b + "/keys/k": "DELETE, GET, HEAD, PUT", b + ":get-many": "POST", b + "/events": "GET, HEAD"} {
			if got := s.expect("OPTIONS", path, "", 405, "want").Header.Get("Allow"); got != want {
				t.Errorf("%s: Allow is %q, want %q", path, got, want)
			}
		}
	})
}

// TestManyClientsRead: concurrent reads share requests to the store, and each client receives the value of its own
// key.
func TestManyClientsRead(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		var all sync.WaitGroup
		for i := range 50 {
			all.Go(func() {
				k, value := fmt.Sprintf("%s/keys/%d", b, i), fmt.Sprint(i)
				s.expect("PUT", k, value, 204, "")
				for range 20 {
					s.expect("GET", k, "", 200, value)
					s.expect("GET", k+"x?read=lease", "", 404, "no-such-key")
				}
			})
		}
		all.Wait()
	})
}
