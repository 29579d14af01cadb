package main

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// TestTheConsoleShowsAKilledNode within 3 s, even if a browser has just loaded the page.
func TestTheConsoleShowsAKilledNode(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	port := takePorts(t, 3)
	s.background("up", "--port", strconv.Itoa(takePorts(t, 3)), "--http", strconv.Itoa(port)).says("The cluster is ready.")
	s.must("", "bucket", "create", "<script>")
	page := func(node int) string { return fmt.Sprintf("http://%s:%d/", loopback, port+node) }
	for i := range 3 {
		shows(t, http.DefaultClient, page(i), "1 node may fail; all 3 nodes are serving", "&lt;script&gt;")
	}
	if err := kill(s.pid("n3")); err != nil {
		t.Fatal(err)
	}
	shows(t, http.DefaultClient, page(0), "node n3 is unreachable: nothing is listening at its address<")
}
