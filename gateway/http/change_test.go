package httpapi_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestIncrement(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":increment", `{"key":""}`, 200, `{"value":1,"value_text":"1"}`+"\n")
		s.expect("POST", b+":increment", `{"key":"","delta":-9223372036854775808}`, 200, `{"value":-9223372036854775807,"value_text":"-9223372036854775807"}`+"\n")
		s.expect("POST", b+":increment", `{"key":"","delta":-2}`, 400, `"code":"invalid"`)
		s.expect("POST", b+":increment", `{"delta":1}`, 400, "without")
		s.expect("POST", b+":increment", `{"key":"a","delta":1.5}`, 400, "1.5")
		s.expect("POST", b+":increment", `{"key":"a","by":1}`, 400, "by")
	})
}

func TestChange(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, apiOf(t))
		b := "/v1/buckets/tagged"
		s.expect("POST", b+":change", `[{"key":"{u}a","value":"1","if_version":0},{"key":"{u}b","value_base64":"AP8=","ttl":90}]`, 200, `{"version":…`)
		tag := s.ask("GET", b+"/keys/%7Bu%7Da", "").Header.Get("ETag")
		version := strings.Trim(tag, `"`)
		s.expect("POST", b+":change", `[{"key":"{u}a","value":"2","if_version":0},{"key":"{u}b","delete":true}]`, 412, "nothing was changed")
		s.expect("POST", b+":change", `[{"key":"{u}a","if_version":`+version+`},{"key":"{u}b","value":"3","keep_ttl":true},{"key":"{u}c","value":"4"}]`, 200, `{"version":…`)
		if left := s.expect("GET", b+"/keys/%7Bu%7Db", "", 200, "3").Header.Get("Manykv-TTL"); left == "" {
			t.Error("the pair has no expiry after keep_ttl")
		}
		s.expect("POST", b+":change", `[{"key":"{u}b","ttl":0}]`, 200, `{"version":…`)
		if left := s.expect("GET", b+"/keys/%7Bu%7Db", "", 200, "3").Header.Get("Manykv-TTL"); left != "" {
			t.Errorf("the pair lasts %s s after ttl 0", left)
		}
		s.expect("POST", b+":change", `[{"key":"{u}a","delete":true},{"key":"{u}b","delete":true},{"key":"{u}d","delete":true}]`, 200, `{"deleted":2}`+"\n")
		s.expect("POST", b+":change", `[{"key":"{u}a","if_version":0},{"key":"{u}c","delete":true}]`, 200, "{}\n")
		s.expect("POST", b+":change", `[]`, 200, "{}\n")
		for body, says := range map[string]string{
			`[{"key":"a","value":"1"},{"key":"b","value":"1"}]`: "need a common hash tag",
			`[{"value":"1"},{"key":"a","value":"1"}]`:           "element 1, line 1",
			`[{"key":"a"}]`: "want a value, delete, ttl or if_version",
			`[{"key":"a","value":"1","delete":true}]`: "want only one",
			`[{"key":"a","value_base64":"?"}]`:        "value_base64",
			`[{"key":"a","ttl":-1}]`:                  "0 for no expiry",
			`[{"key":"a","delete":true,"ttl":1}]`:     "ttl needs a value or no other change",
			`[{"key":"a","keep_ttl":true}]`:           "want a value",
			`[{"key":"a","ttl":1,"keep_ttl":true}]`:   "keep_ttl needs a value",
			`{"key":"a"}`:                             "want a value",
		} {
			s.expect("POST", b+":change", body, 400, says)
		}
	})
}

func TestBucketsWithOneSlot(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, apiOf(t))
		for _, b := range []struct{ name, query, has, conflicting string }{
			{"one-slot", "?one_slot=true", "one_slot", "?spread=true"},
			{"redis-7", "", "one_slot", "?spread=true"},
			{"redis-8", "?spread=true", "spread", "?one_slot=true"},
		} {
			path := "/v1/buckets/" + b.name
			s.expect("PUT", path+b.query, "", 201, "")
			s.expect("PUT", path+b.query, "", 204, "")
			s.expect("PUT", path+"?hash_tags=true", "", 204, "")
			s.expect("PUT", path+b.conflicting, "", 409, "the bucket exists with one_slot=")
			s.expect("GET", path, "", 200, `{"name":"`+b.name+`","hash_tags":true,"`+b.has+`":true}`+"\n")
			s.expect("DELETE", path, "", 204, "")
		}
		s.expect("PUT", "/v1/buckets/both?one_slot=true&spread=true", "", 400, "cannot both")
	})
}

func TestBuckets(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, apiOf(t))
		s.expect("GET", "/v1/buckets/made%2Fhere", "", 404, "no-such-bucket")
		s.expect("PUT", "/v1/buckets/made%2Fhere", "", 201, "")
		s.expect("PUT", "/v1/buckets/made%2Fhere", "", 204, "")
		s.expect("PUT", "/v1/buckets/made%2Fhere?hash_tags=true", "", 409, "hash_tags=false")
		s.expect("PUT", "/v1/buckets/made%2Fhere?hash_tags=yes", "", 400, "want true or false")
		s.expect("GET", "/v1/buckets/made%2Fhere", "", 200, `{"name":"made/here","hash_tags":false}`+"\n")
		s.expect("GET", "/v1/buckets/tagged", "", 200, `{"name":"tagged","hash_tags":true}`+"\n")
		if all := s.expect("GET", "/v1/buckets?", "", 200, s.ask("GET", "/v1/buckets", "").body).body; !strings.Contains(all, `"made/here"`) {
			t.Errorf("the buckets are %s", all)
		}
		s.expect("PUT", "/v1/buckets/made%2Fhere/keys/k", "old", 204, "")
		s.expect("DELETE", "/v1/buckets/made%2Fhere", "", 204, "")
		s.expect("DELETE", "/v1/buckets/made%2Fhere", "", 404, "no-such-bucket")
		s.expect("PUT", "/v1/buckets/made%2Fhere/keys/k", "new", 404, "no-such-bucket")
		s.expect("PUT", "/v1/buckets/made%2Fhere", "", 201, "")
		s.expect("GET", "/v1/buckets/made%2Fhere/keys/k", "", 404, "no-such-key")
		s.expect("DELETE", "/v1/buckets/made%2Fhere", "", 204, "")
	})
}

// TestBucketMadeAgain: another client recreated a bucket whose id the server has cached.
func TestBucketMadeAgain(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/k", "old", 204, "")
		testkit.Must(t, node.Coordinator().DeleteBucket(t.Context(), t.Name()))
		testkit.Must(t, node.Coordinator().CreateBucket(t.Context(), t.Name()))
		s.expect("GET", b+"/keys/k", "", 404, "no-such-key")
		s.expect("PUT", b+"/keys/k", "new", 204, "")
		s.expect("GET", b+"/keys/k", "", 200, "new")
	})
}

func TestListKeys(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const n = 2500
		var pairs strings.Builder
		for i := range n {
			fmt.Fprintf(&pairs, `{"key":"%d/%d","value":""}`, i%10, i)
		}
		s.expect("POST", b+":set-many", pairs.String(), 200, `{"applied":2500}`+"\n")
		s.expect("GET", b+":count", "", 200, `{"count":2500}`+"\n")
		s.expect("GET", b+":count?prefix=3/", "", 200, `{"count":250}`+"\n")
		s.expect("GET", b+"/keys?prefix=none", "", 200, `{"keys":[]}`+"\n")
		for query, want := range map[string]int{"limit=1000": n, "limit=7&prefix=3/": n / 10, "read=stale": n} {
			all := make(map[string]bool)
			pages := 0
			for next := ""; ; {
				var page struct {
					Keys []string
					Next string
				}
				testkit.Must(t, json.Unmarshal([]byte(s.ask("GET", b+"/keys?"+query+"&cursor="+next, "").body), &page))
				for _, key := range page.Keys {
					if all[key] {
						t.Errorf("%s: key %q comes twice", query, key)
					}
					all[key] = true
				}
				pages++
				next = page.Next
				if next == "" {
					break
				}
				if len(page.Keys) > 1000 {
					t.Errorf("%s: a page of %d keys", query, len(page.Keys))
				}
			}
			if len(all) != want || pages < 3 {
				t.Errorf("%s: %d keys in %d pages, want %d in several", query, len(all), pages, want)
			}
		}
		s.expect("GET", b+"/keys?limit=0", "", 400, "want 1 to 1000")
		s.expect("GET", b+"/keys?cursor=x", "", 400, "want the field next of the previous page")
	})
}
