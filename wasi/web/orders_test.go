package web

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

var ordersFile = flag.String("orders", "", "the component built from testdata/orders; `make test-guests` sets it")

// A JavaScript guest makes two batch writes, while its clients disconnect at random. The first is never stored without
// the second.
func TestOrdersSurviveDisconnects(t *testing.T) {
	if *ordersFile == "" {
		t.Skip("-orders is not set")
	}
	const orders, items = 90, 3
	binary, err := os.ReadFile(*ordersFile)
	testkit.Must(t, err)
	bucket := wasi.NewMemory(kv.Limits{}).Bucket("orders")
	s := openGuest(t, binary, func(c *Config) {
		c.Open = wasi.Fixed(map[string]wasi.Grant{"": {Bucket: bucket}})
		c.Concurrent = orders
		c.Timeout = 2 * long
		c.Background = true
	})
	for id := range orders {
		c := s.connect()
		path := []string{"/after", "/between", "/stream"}[id%3]
		c.send("GET", fmt.Sprintf("%s?id=%d&ms=%d", path, id, rand.N(3000)), "")
		if rand.N(2) == 0 {
			testkit.Must(t, c.Conn.(*net.TCPConn).SetLinger(0)) // a reset, so that the first write fails
		}
		time.AfterFunc(rand.N(time.Second)>>rand.N(10), func() { _ = c.Close() })
		time.Sleep(rand.N(50 * time.Millisecond))
	}
	s.server.Close()
	testkit.Must(t, s.handler.Close(t.Context()))

	keys, next, err := bucket.ListKeys(t.Context(), 0)
	if err != nil || next != 0 {
		t.Fatalf("the keys do not fit one page: %v", err)
	}
	stored := map[string]map[string]int{"charged": {}, "shipped": {}} // the number of items by step and order
	for _, key := range keys {
		parts := strings.Split(key, "/")
		stored[parts[0]][parts[1]]++
	}
	t.Logf("%d of %d orders were charged, and %d shipped", len(stored["charged"]), orders, len(stored["shipped"]))
	if !maps.Equal(stored["charged"], stored["shipped"]) {
		t.Errorf("charged %v\nshipped %v\n%s", stored["charged"], stored["shipped"], s.logged())
	}
	if !strings.Contains(s.logged(), "the client did not receive the response") {
		t.Error("no client disconnected before its response")
	}
	if len(keys) < orders*items { // a reset may discard a request before the server has read it
		t.Errorf("only %d keys were stored, want those of at least half of the orders", len(keys))
	}
}
