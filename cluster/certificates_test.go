package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/transport/certtest"
)

// certify issues certificates to all nodes and the client that expire after left, and makes them
// trust the given CAs.
func (c *testCluster) certify(from *certtest.CA, left time.Duration, trusted ...*certtest.CA) {
	c.t.Helper()
	c.trust(trusted...)
	now := time.Now()
	for name, role := range map[string]string{"n1": "node", "n2": "node", "n3": "node", "client": "client"} {
		pair := from.Issue(c.t, "manykv://test/"+role+"/"+name, now.AddDate(-1, 0, 0), now.Add(left))
		certtest.Replace(c.t, map[string]string{c.cert(name + ".crt"): pair.Cert, c.cert(name + ".key"): pair.Key})
	}
}

func (c *testCluster) trust(cas ...*certtest.CA) {
	c.t.Helper()
	all := ""
	for _, ca := range cas {
		all += ca.PEM
	}
	certtest.Replace(c.t, map[string]string{c.cert("ca.crt"): all})
}

func (c *testCluster) cert(file string) string { return filepath.Join(c.Dir, "certs", file) }

// renew makes the client and all nodes reload the certificate files now, not within a minute.
func (c *testCluster) renew(cl *client.Client) {
	c.t.Helper()
	testkit.Must(c.t, c.tryRenew(cl))
}

func (c *testCluster) tryRenew(cl *client.Client) error {
	err := cl.RenewCertificates()
	for _, n := range c.Nodes {
		err = errors.Join(err, n.RenewCertificates())
	}
	return err
}

// steady writes and reads until it is stopped, and records the longest round.
type steady struct {
	stop    context.CancelFunc
	ended   chan error
	done    atomic.Int64
	longest time.Duration
}

func keepWriting(t *testing.T, b *client.Bucket) *steady {
	t.Helper()
	testkit.Must(t, b.SetMany(t.Context(), somePairs(20, "first"))) // so that the shards have leaders
	ctx, stop := context.WithCancel(t.Context())
	s := &steady{stop: stop, ended: make(chan error, 1)}
	go func() {
		for ; ctx.Err() == nil; s.done.Add(1) {
			time.Sleep(writerPause)
			start := time.Now()
			pairs := somePairs(20, fmt.Sprint("round ", s.done.Load()))
			err := b.SetMany(t.Context(), pairs)
			if err == nil {
				_, err = b.GetMany(t.Context(), keysOf(pairs))
			}
			if err != nil {
				s.ended <- err
				return
			}
			s.longest = max(s.longest, time.Since(start))
		}
		s.ended <- nil
	}()
	return s
}

// end waits for ten more rounds. It fails the test if a round failed or took as long as a call that
// waits for its deadline.
func (s *steady) end(t *testing.T) {
	t.Helper()
	now := s.done.Load()
	testkit.EventuallyWithin(t, longLimit, func() string {
		if s.done.Load() < now+10 && len(s.ended) == 0 {
			return "the writer hangs"
		}
		return ""
	})
	s.stop()
	testkit.Must(t, <-s.ended)
	if s.longest > 45*time.Second {
		t.Errorf("the longest of %d rounds took %v", s.done.Load(), s.longest)
	}
}

func TestCertificatesEndWhileTheClusterRuns(t *testing.T) {
	testkit.Slow(t)
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		ca := certtest.NewCA(t, "one", time.Now().AddDate(1, 0, 0))
		c.certify(ca, time.Hour, ca)
		c.startAll()
		cl := c.Client(c.ClientConfig())
		writing := keepWriting(t, bucket(t, cl, "b"))

		c.certify(ca, 2*time.Second, ca)
		testkit.Must(t, c.tryRenew(cl))
		for _, n := range c.Nodes {
			testkit.Eventually(t, func() string {
				if n.trans.Usable() == nil {
					return "the certificate of " + n.Name() + " still holds"
				}
				return ""
			})
		}
		if _, err := client.Open(t.Context(), c.ClientConfig()); !errors.Is(err, kv.ErrAccessDenied) || !strings.Contains(err.Error(), "expired on") {
			t.Errorf("a client with an expired certificate: got %v, want it refused", err)
		}

		c.Stop(2)
		c.Start(2)
		late := c.Nodes[2]
		testkit.Eventually(t, func() string {
			s := late.briefStatus()
			if ready := late.Ready(t.Context()); ready == nil || s.State != "waiting" || s.Reason != ready.Error() || !strings.Contains(s.Reason, "expired on") {
				return fmt.Sprintf("it is %s (%s) and ready: %v", s.State, s.Reason, ready)
			}
			return ""
		})
		testkit.Must(t, late.Err())

		c.certify(ca, time.Hour, ca)
		testkit.EventuallyWithin(t, longLimit, func() string {
			if err := late.Ready(t.Context()); err != nil {
				return err.Error()
			}
			return ""
		})
		_, err := c.Client(c.ClientConfig()).Bucket(t.Context(), "b")
		testkit.Must(t, err)
		writing.end(t)
	})
}

func TestCAIsChangedWhileTheClusterRuns(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		old, next := certtest.NewCA(t, "old", time.Now().AddDate(0, 1, 0)), certtest.NewCA(t, "next", time.Now().AddDate(1, 0, 0))
		c.certify(old, time.Hour, old)
		c.startAll()
		cl := c.Client(c.ClientConfig())
		writing := keepWriting(t, bucket(t, cl, "b"))
		pair, err := tls.LoadX509KeyPair(c.cert("client.crt"), c.cert("client.key"))
		testkit.Must(t, err)
		overHTTP, err := c.Nodes[0].Certified(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{pair.Leaf}})
		testkit.Must(t, err)
		testkit.Eventually(t, func() string { // the node may not know yet whether there are users
			if err := overHTTP.Needs(kv.RoleRead, "b"); err != nil {
				return err.Error()
			}
			return ""
		})
		for _, step := range []func(){
			func() { c.trust(old, next) },
			func() { c.certify(next, time.Hour, old, next) },
			func() { c.trust(next) },
		} {
			step()
			c.renew(cl)
		}
		for _, n := range c.Nodes {
			if got := n.briefStatus().CA.Until; got.Before(time.Now().AddDate(0, 2, 0)) {
				t.Errorf("the CA of %s ends on %s, want the new one's end", n.Name(), got)
			}
		}
		if got, want := c.sum(t, "manykv_certificate_expiry_timestamp_seconds", "role=node"), 3*float64(time.Now().Add(time.Hour).Unix()); got < want-600 || got > want {
			t.Errorf("the metric's sum is %v, want a little less than %v", got, want)
		}
		if err := overHTTP.Needs(kv.RoleRead, "b"); !errors.Is(err, kv.ErrAccessDenied) || overHTTP.May(kv.RoleRead, "b") {
			t.Errorf("an HTTP client that connected with a certificate of the old CA: got %v, want it refused", err)
		}
		_, err = c.Client(c.ClientConfig()).Bucket(t.Context(), "b")
		testkit.Must(t, err)
		writing.end(t)
	})
}
