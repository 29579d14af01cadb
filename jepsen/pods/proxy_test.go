//go:build linux

package pods

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// proxyDelay is how long kube-proxy takes to apply a change of endpoints, on a busy machine.
const proxyDelay = 2 * time.Second

// proxy imitates kube-proxy for the Service of clients. It sends each new connection to one of the pods that were
// ready endpoints proxyDelay ago.
type proxy struct {
	mu      sync.Mutex // guards updates
	updates []proxyUpdate
}

type proxyUpdate struct {
	at   time.Time
	pods []*pod
}

func (x *proxy) update(pods []*pod) {
	x.mu.Lock()
	defer x.mu.Unlock()
	ready := slices.DeleteFunc(slices.Clone(pods), func(p *pod) bool { return !p.inService() })
	x.updates = append(x.updates, proxyUpdate{at: time.Now(), pods: ready})
}

// endpoints returns the pods that get new connections.
func (x *proxy) endpoints() []*pod {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, u := range slices.Backward(x.updates) {
		if time.Since(u.at) >= proxyDelay {
			return u.pods
		}
	}
	return nil
}

// dial connects to a named port of the Service.
func (x *proxy) dial(ctx context.Context, port string) (net.Conn, error) {
	pods := x.endpoints()
	if len(pods) == 0 {
		return nil, errors.New("the Service has no endpoints")
	}
	dialer := net.Dialer{Timeout: long}
	return dialer.DialContext(ctx, "tcp4", pods[rand.N(len(pods))].address(port))
}

// callGateways writes through the Service until stop is called. Its clients never retry.
func (l *load) callGateways(x *proxy) (stop func()) {
	time.Sleep(proxyDelay) // until the proxy knows the pods that are ready now
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return x.dial(ctx, "api") }
	fresh := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	persistent := &http.Transport{DialContext: dial}
	ctx, cancel := context.WithCancel(l.t.Context())
	var all sync.WaitGroup
	writes := map[string]func(context.Context) error{
		"write by HTTP on a new connection":        func(ctx context.Context) error { return putByHTTP(ctx, fresh) },
		"write by Redis on a new connection":       func(ctx context.Context) error { return setByRedis(ctx, x) },
		"write by HTTP on a persistent connection": func(ctx context.Context) error { return putByHTTP(ctx, persistent) },
	}
	for what, f := range writes {
		all.Go(func() { l.repeat(ctx, what, f) })
	}
	stop = func() {
		cancel()
		all.Wait()
		persistent.CloseIdleConnections()
	}
	l.t.Cleanup(stop)
	return stop
}

func putByHTTP(ctx context.Context, via *http.Transport) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPut, "http://localhost/v1/buckets/pods/keys/http", strings.NewReader("value"))
	if err != nil {
		return err
	}
	r.GetBody = nil // prevents retries
	answer, err := via.RoundTrip(r)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(answer.Body)
	if answer.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s", answer.Status, body)
	}
	return errors.Join(err, answer.Body.Close())
}

func setByRedis(ctx context.Context, x *proxy) (err error) {
	c, err := x.dial(ctx, "redis")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := c.SetDeadline(time.Now().Add(stepTimeout)); err != nil {
		return err
	}
	if _, err := io.WriteString(c, "SET redis value\r\n"); err != nil {
		return err
	}
	reply, err := bufio.NewReader(c).ReadString('\n')
	if err == nil && reply != "+OK\r\n" {
		return fmt.Errorf("got %q, want OK", reply)
	}
	return err
}
