package httpapi_test

import (
	"encoding/json"
	"strconv"
	"testing"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestACursorBelongsToItsBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		other := serve(t, apiOf(t))
		fill := func() {
			for i := range 10 {
				s.ask("PUT", b+"/keys/"+strconv.Itoa(i), "v")
			}
		}
		page := func(from *site, cursor string) (p httpapi.Keys) {
			t.Helper()
			testkit.Must(t, json.Unmarshal([]byte(from.expect("GET", b+"/keys?limit=3&cursor="+cursor, "", 200, "…").body), &p))
			return p
		}
		fill()
		bound := page(s, "").Next
		page(other, bound)
		if _, err := strconv.ParseUint(bound, 16, 64); err != nil {
			t.Errorf("released adapters for guests cannot read the cursor: %v", err)
		}
		const counted = "8000000000000000" // the cursor of a bucket from an older format
		s.expect("GET", b+"/keys?cursor="+counted, "", 400, "start again without a cursor")
		s.expect("GET", b+"/keys?cursor=1-", "", 400, "want the field next of the previous page")

		testkit.Must(t, node.Coordinator().DeleteBucket(t.Context(), t.Name()))
		newBucket(t)
		fill()
		s.expect("GET", b+"/keys?cursor="+bound, "", 400, "start again without a cursor")
		page(other, page(s, "").Next) // this server has cached the old ID
	})
}

func TestACursorInKeyOrderBelongsToItsBucket(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withContents(t)
		var page httpapi.Keys
		s.expect("PATCH", b+"?ordered=true", "", 204, "")
		s.expect("PATCH", b+"-next?ordered=true", "", 204, "")
		testkit.Must(t, json.Unmarshal([]byte(s.expect("GET", b+"/keys?limit=4&from=a", "", 200, "…").body), &page))

		s.expect("GET", b+"/keys?cursor="+page.Next, "", 200, `{"keys":["e","f"]…`)
		s.expect("GET", b+"-next/keys?cursor="+page.Next, "", 400, "start again without a cursor")
	})
}
