package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/manykv/manykv/internal/benchload"
	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/kv"
)

// The overload of the HTTP and Redis ports. Each call in progress needs a connection, so a starved generator would
// look like a collapsed cluster. It therefore has its own half of the cores, and sends requests that were encoded ahead.

const (
	// portTimeout is when an HTTP or Redis caller gives up, and closes its connection.
	portTimeout = 2 * time.Second
	// portRequests is the number of different requests.
	portRequests = 1000
)

// port is the protocol of a row.
type port struct {
	name   string
	addrs  func(d *deployment) []string
	encode func(keysAndValues []string) []byte
	// receive reads a response. It returns kv.ErrBusy for a refusal, and reports whether the connection can be used again.
	receive func(in *bufio.Reader) (reusable bool, err error)
}

var (
	httpPort  = port{"HTTP", func(d *deployment) []string { return d.http }, encodeSetMany, receiveHTTP}
	redisPort = port{"Redis", func(d *deployment) []string { return d.redis }, encodeMSet, receiveRedis}
)

func encodeSetMany(keysAndValues []string) []byte {
	var body []byte
	for i := 0; i < len(keysAndValues); i += 2 {
		body = fmt.Appendf(body, "{\"key\":%q,\"value\":%q}\n", keysAndValues[i], keysAndValues[i+1])
	}
	return fmt.Appendf(nil, "POST /v1/buckets/%s:set-many HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", bucketName, len(body), body)
}

func receiveHTTP(in *bufio.Reader) (reusable bool, err error) {
	response, err := http.ReadResponse(in, nil)
	if err != nil {
		return false, err
	}
	body, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return false, err
	}
	switch {
	case response.StatusCode == http.StatusOK:
	case strings.Contains(string(body), `"code":"busy"`):
		err = kv.ErrBusy
	default:
		err = fmt.Errorf("%s: %.200s", response.Status, body)
	}
	return !response.Close, err
}

func encodeMSet(keysAndValues []string) []byte {
	return resp.AppendCommand(nil, append([]string{"MSET"}, keysAndValues...)...)
}

func receiveRedis(in *bufio.Reader) (reusable bool, err error) {
	switch line, err := in.ReadString('\n'); {
	case err != nil:
		return false, err
	case line == "+OK\r\n":
		return true, nil
	case strings.HasPrefix(line, "-TRYAGAIN") && strings.Contains(line, "busy"):
		return true, kv.ErrBusy
	default:
		return true, fmt.Errorf("%.200s", strings.TrimSpace(line))
	}
}

// overload measures the port on a new cluster.
func (p port) overload(ctx context.Context, o *options, about *report) (err error) {
	var all unix.CPUSet
	if err := unix.SchedGetaffinity(0, &all); err != nil {
		return os.NewSyscallError("sched_getaffinity", err)
	}
	forNodes, forCallers := halves(all)
	defer func() { err = errors.Join(err, runOn(all)) }()
	if err := runOn(forNodes); err != nil { // the nodes inherit it
		return err
	}
	return withDeployment(ctx, o, about, current, nodes, func(d *deployment) error {
		if err := runOn(forCallers); err != nil {
			return err
		}
		fmt.Printf("\n%s%s callers that give up after %v, set-many of %d values of %d bytes. The nodes share %d of the cores.\n\n| | result |\n|---|---|\n",
			about.heading(), p.name, portTimeout, o.batch, o.value, forNodes.Count())
		var pools []*connPool
		for _, addr := range p.addrs(d) {
			pool := &connPool{addr: addr, receive: p.receive}
			defer pool.close()
			pools = append(pools, pool)
		}
		requests := p.requests(o)
		return measureOverload(ctx, d, o.duration, portTarget, func(n int) error {
			return pools[n%len(pools)].call(ctx, requests[rand.N(len(requests))])
		})
	})
}

// requests returns writes of random keys. The values are text, so that JSON needs no escapes.
func (p port) requests(o *options) [][]byte {
	requests := make([][]byte, portRequests)
	for i := range requests {
		var keysAndValues []string
		for range o.batch {
			value := make([]byte, o.value)
			for j := range value {
				value[j] = 'a' + rand.N[byte](26)
			}
			keysAndValues = append(keysAndValues, benchload.Key(rand.N(o.keys)), string(value))
		}
		requests[i] = p.encode(keysAndValues)
	}
	return requests
}

// halves divides a set of cores. A single core is in both halves.
func halves(all unix.CPUSet) (first, second unix.CPUSet) {
	second = all
	for core := 0; first.Count() < all.Count()/2; core++ {
		if all.IsSet(core) {
			first.Set(core)
			second.Clear(core)
		}
	}
	if first.Count() == 0 {
		return all, all
	}
	return first, second
}

// runOn confines all threads of this process to some cores.
func runOn(cores unix.CPUSet) error {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		if err != nil {
			return err
		}
		if err := unix.SchedSetaffinity(id, &cores); err != nil && !errors.Is(err, unix.ESRCH) { // the thread may have ended
			return os.NewSyscallError("sched_setaffinity", err)
		}
	}
	return nil
}

// connPool has the idle connections to a node. Like most clients, it opens another one if none is idle.
type connPool struct {
	addr    string
	receive func(in *bufio.Reader) (reusable bool, err error)

	mu   sync.Mutex
	idle []*pooledConn
}

type pooledConn struct {
	net.Conn
	in *bufio.Reader
}

func (p *connPool) call(ctx context.Context, request []byte) error {
	deadline := time.Now().Add(portTimeout)
	c, err := p.take(ctx, deadline)
	if err != nil {
		return err
	}
	reusable := false
	if err = c.SetDeadline(deadline); err == nil {
		_, err = c.Write(request)
	}
	if err == nil {
		reusable, err = p.receive(c.in)
	}
	if !reusable {
		return errors.Join(err, c.Close())
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, c)
	return err
}

func (p *connPool) take(ctx context.Context, deadline time.Time) (*pooledConn, error) {
	p.mu.Lock()
	if last := len(p.idle) - 1; last >= 0 {
		defer p.mu.Unlock()
		c := p.idle[last]
		p.idle = p.idle[:last]
		return c, nil
	}
	p.mu.Unlock()
	conn, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", p.addr)
	if err != nil {
		return nil, err
	}
	return &pooledConn{conn, bufio.NewReader(conn)}, nil
}

// close closes the connections. No call may be in progress.
func (p *connPool) close() {
	for _, c := range p.idle {
		_ = c.Close() // all its calls have their responses
	}
}
