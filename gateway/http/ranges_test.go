package httpapi_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	httpapi "github.com/manykv/manykv/gateway/http"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestOrderedOption(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, apiOf(t))
		const b = "/v1/buckets/option"
		s.expect("PATCH", b+"?ordered=true", "", 404, "no-such-bucket")
		s.expect("PUT", b+"?ordered=yes", "", 400, "want true or false")
		s.expect("PUT", b+"?ordered=true", "", 201, "")
		s.expect("PUT", b+"?ordered=true", "", 204, "")
		s.expect("PUT", b, "", 204, "")
		s.expect("PUT", b+"?ordered=false", "", 409, "PATCH changes that")
		s.expect("GET", b, "", 200, `{"name":"option","hash_tags":false,"ordered":true…`)
		s.expect("PATCH", b, `{}`, 400, "nothing to change")
		s.expect("PATCH", b+"?ordered=false", "", 204, "")
		s.expect("GET", b, "", 200, `{"name":"option","hash_tags":false}`+"\n")
		s.expect("DELETE", b, "", 204, "")
	})
}

func TestRanges(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		var pairs strings.Builder
		var keys []string
		for i := range 1200 {
			keys = append(keys, fmt.Sprintf("é%04d", i))
			fmt.Fprintf(&pairs, `{"key":%q,"value":""}`, keys[i])
		}
		s.expect("POST", b+":set-many", pairs.String(), 200, `{"applied":1200}`+"\n")
		page := func(query string) (p httpapi.Keys) {
			testkit.Must(t, json.Unmarshal([]byte(s.expect("GET", b+"/keys?"+query, "", 200, "…").body), &p))
			return p
		}
		byHash := page("limit=900")
		for _, path := range []string{"/keys?from=", "/keys?to=a", "/keys?cursor=kYQ", ":count?from=a"} {
			s.expect("GET", b+path, "", 400, "PATCH it with ?ordered=true")
		}

		s.expect("PATCH", b+"?ordered=true", "", 204, "")
		if all := append(byHash.Keys, page("cursor="+byHash.Next).Keys...); !slices.Equal(slices.Sorted(slices.Values(all)), keys) {
			t.Errorf("a listing that began before the bucket was ordered has %d keys, want each of %d once", len(all), len(keys))
		}
		for query, want := range map[string][]string{
			"read=stale":                             keys,
			"from=&to=%FF&limit=600":                 keys,
			"prefix=%C3%A901&to=%C3%A90150&limit=7":  keys[100:150],
			"from=%C3%A90998&to=%C3%A91001&limit=1":  keys[998:1001],
			"from=%C3%A90998&to=%C3%A90998&limit=10": nil,
		} {
			var got []string
			for next, more := "", true; more; more = next != "" {
				p := page(query + "&cursor=" + next)
				if !p.Sorted || len(p.Keys) == 0 && want != nil {
					t.Fatalf("%s: got the page %+v, want sorted keys", query, p)
				}
				got, next = append(got, p.Keys...), p.Next
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got %d keys, want %d in order: %q", query, len(got), len(want), got)
			}
			query, _, _ = strings.Cut(query, "&limit")
			s.expect("GET", b+":count?"+query, "", 200, fmt.Sprintf(`{"count":%d}`+"\n", len(want)))
		}
		s.expect("GET", b+"/keys?from=z&to=a", "", 400, "is after to")
		s.expect("GET", b+":count?from=z&to=a", "", 400, "is after to")
		s.expect("GET", b+"/keys?from="+strings.Repeat("k", 5000), "", 413, "a bound of 5000 bytes")
		for _, cursor := range []string{"k", "k!", byHash.Next} {
			s.expect("GET", b+"/keys?from=a&cursor="+cursor, "", 400, "want the field next of the previous page")
		}
	})
}
