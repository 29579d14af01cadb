package main

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// scriptWait is the shortest time-out of a call of a script: that of the search for it on other nodes.
const scriptWait = 500 * time.Millisecond

// TestScriptsCountThroughAllNodes: many clients of three nodes increment a counter by a script that only one of them
// has loaded. All calls succeed unless they time out, and the sum is exact.
func TestScriptsCountThroughAllNodes(t *testing.T) {
	testkit.Slow(t)
	if testing.Short() {
		t.Skip("starts real processes")
	}
	t.Parallel()
	s := &site{t: t, dir: t.TempDir()}
	const nodes, clients, rounds = 3, 64, 3
	port := takePorts(t, nodes)
	s.background("up", "--nodes", strconv.Itoa(nodes), "--port", strconv.Itoa(takePorts(t, nodes)), "--redis", strconv.Itoa(port)).says("The cluster is ready.")
	send := func(c net.Conn, in *bufio.Reader, line string) string {
		_ = c.SetDeadline(time.Now().Add(testkit.Limit))
		if _, err := io.WriteString(c, line+"\r\n"); err != nil {
			t.Error(err)
		}
		answer, err := in.ReadString('\n')
		if err != nil {
			t.Error(err)
		}
		if strings.HasPrefix(answer, "$") { // its length
			answer, _ = in.ReadString('\n')
		}
		return strings.TrimSpace(answer)
	}
	dial := func(node int) (net.Conn, *bufio.Reader) {
		c, err := net.Dial("tcp", net.JoinHostPort(loopback, strconv.Itoa(port+node)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c, bufio.NewReader(c)
	}
	one, answers := dial(0)
	sha := send(one, answers, `script load "return redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) + 1)"`)
	var all sync.WaitGroup
	var unknown atomic.Int64
	deadline := time.Now().Add(testkit.Limit)
	for i := range clients {
		c, in := dial(i % nodes)
		all.Go(func() {
			for left := rounds; left > 0; left-- {
				began := time.Now()
				got := send(c, in, "evalsha "+sha+" 1 hits")
				switch late := time.Since(began) >= scriptWait; {
				case got == "+OK":
				case late && time.Now().Before(deadline) && (strings.HasPrefix(got, "-NOSCRIPT") || strings.HasPrefix(got, "-TRYAGAIN")):
					left++ // nothing was changed
				case late && strings.Contains(got, "may or may not have been applied"):
					unknown.Add(1)
				default:
					t.Errorf("client %d: %s", i, got)
				}
			}
		})
	}
	all.Wait()
	got := send(one, answers, "get hits")
	if sum, _ := strconv.ParseInt(got, 10, 64); sum > clients*rounds || sum < clients*rounds-unknown.Load() {
		t.Errorf("the sum is %s, want %d, of which %d may be missing", got, clients*rounds, unknown.Load())
	}
}
