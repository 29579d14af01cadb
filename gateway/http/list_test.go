package httpapi_test

import (
	"encoding/json"
	"slices"
	"strconv"
	"testing"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
)

func TestACursorBelongsToItsBucket(t *testing.T) {
	s, b := withBucket(t)
	cfg := apiOf(t)
	cfg.Store = cfg.Store.InOldFormat()
	upgrading := serve(t, cfg)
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
	bound, plain := page(s, "").Next, page(upgrading, "").Next
	if _, err := strconv.ParseUint(plain, 16, 64); err != nil {
		t.Errorf("older nodes cannot read a cursor during an upgrade: %v", err)
	}
	if got, want := page(s, plain).Keys, page(s, bound).Keys; !slices.Equal(got, want) {
		t.Errorf("an older node's cursor: got %q, want %q", got, want)
	}
	s.expect("GET", b+"/keys?cursor=1-", "", 400, "want the field next of the previous page")

	testkit.Must(t, node.Coordinator().DeleteBucket(t.Context(), t.Name()))
	newBucket(t)
	fill()
	s.expect("GET", b+"/keys?cursor="+bound, "", 400, "start again without a cursor")
	page(upgrading, page(s, "").Next) // this server has cached the old ID
}
