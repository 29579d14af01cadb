package transport

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certs"
	"github.com/manykv/manykv/transport/certtest"
)

// certFiles are the certificate files of one process of cluster "a".
type certFiles struct {
	*certtest.Files
	t  *testing.T
	id certs.Identity
}

func newCertFiles(t *testing.T, role certs.Role, name string) *certFiles {
	t.Helper()
	id := certs.Identity{Cluster: "a", Role: role, Name: name}
	return &certFiles{Files: certtest.NewFiles(t, id.String()), t: t, id: id}
}

// use makes a configuration name the files.
func (f *certFiles) use(c *Config) {
	c.CAFile, c.CertFile, c.KeyFile = f.Paths()
}

const year = 365 * 24 * time.Hour

func newCA(t *testing.T, name string) *certtest.CA {
	t.Helper()
	return certtest.NewCA(t, name, time.Now().Add(year))
}

// expireSoon replaces a pair with one that is about to expire.
func (f *certFiles) expireSoon(end *Transport, ca *certtest.CA) {
	f.t.Helper()
	for left := 2 * time.Second; ; left *= 2 { // on a busy machine, two seconds may be too short
		f.Put(f.Issue(ca, left), ca)
		if err := end.Renew(); err == nil {
			return
		} else if left > testWait {
			f.t.Fatal(err)
		}
	}
}

// awaitExpiry waits until a pair that was about to expire has expired: certificates count whole seconds.
func awaitExpiry(t *testing.T, end *Transport) {
	t.Helper()
	testkit.Await(t, "the certificate ends", func() bool { return end.Usable() != nil })
}

func TestRenewedFilesAreUsedForNewConnections(t *testing.T) {
	t.Parallel()
	ca := newCA(t, "one")
	w := newSteadyCluster(t, "a")
	node, user := newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleClient, "c1")
	node.Put(node.Issue(ca, time.Hour), ca)
	user.Put(user.Issue(ca, time.Hour), ca)
	n1, c := w.node("n1", node.use), w.client("c1", user.use)
	call := func(ctx context.Context) error {
		_, err := c.Call(ctx, "n1", anyMethod, nil)
		return err
	}
	testkit.Must(t, call(testContext(t)))
	node.expireSoon(n1, ca)
	user.expireSoon(c, ca)
	awaitExpiry(t, n1)
	awaitExpiry(t, c)
	testkit.Must(t, call(testContext(t))) // on the existing connection
	c.Forget("n1")
	wantRefused(t, c, call, "expired")

	node.Put(node.Issue(ca, time.Hour), ca)
	testkit.Must(t, n1.Renew())
	c.Forget("n1") // and the refusal
	wantRefused(t, c, call, "the server refused our certificate", "expired on")
	user.Put(user.Issue(ca, time.Hour), ca)
	c.Forget("n1")
	testkit.Must(t, call(testContext(t))) // a refused caller checks the files before it fails
	if n := c.Stats().Dialled; n != 1 {
		t.Errorf("got %d connections, want 1", n)
	}
}

// TestNewCAIsTakenBesideAWrongPair: other processes may already have certificates of the new CA.
func TestNewCAIsTakenBesideAWrongPair(t *testing.T) {
	t.Parallel()
	ca, next := newCA(t, "one"), newCA(t, "two")
	node, user := newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleClient, "c1")
	node.Put(node.Issue(ca, time.Hour), ca)
	user.Put(user.Issue(next, time.Hour), ca, next)
	w := newCluster(t, "a")
	n1, c := w.node("n1", node.use), w.client("c1", user.use)
	node.Put(certtest.Pair{}, ca, next)
	if err := n1.Renew(); err == nil {
		t.Error("an empty pair was taken")
	}
	_, err := c.Call(testContext(t), "n1", anyMethod, nil)
	testkit.Must(t, err)
}

func TestOpenWithAnEndedPair(t *testing.T) {
	t.Parallel()
	ca := newCA(t, "one")
	w := newCluster(t, "a")
	node, user := newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleClient, "c1")
	user.Put(user.Issue(ca, -time.Hour), ca)
	cfg := w.config("c1", certs.RoleClient)
	user.use(&cfg)
	if _, err := Open(cfg); !errors.Is(err, certs.ErrExpired) || !containsAll(err.Error(), []string{cfg.CertFile, "that of manykv://a/client/c1 expired on 20"}) {
		t.Fatalf("got %v, want ErrExpired", err)
	}
	node.Put(node.Issue(ca, -time.Hour), ca)
	n1 := w.node("n1", node.use)
	if err := n1.Usable(); !errors.Is(err, certs.ErrExpired) {
		t.Errorf("got %v, want ErrExpired", err)
	}
	user.Put(user.Issue(ca, time.Hour), ca)
	c := w.client("c1", user.use)
	wantRefused(t, c, func(ctx context.Context) error {
		_, err := c.Call(ctx, "n1", anyMethod, nil)
		return err
	}, "expired")
	node.Put(node.Issue(ca, time.Hour), ca)
	testkit.Await(t, "the node takes its new certificate", func() bool { return n1.Usable() == nil })
	testkit.Await(t, "the client is served", func() bool {
		_, err := c.Call(testContext(t), "n1", anyMethod, nil)
		return err == nil
	})
}

// TestCAIsChanged tests the whole procedure: trust both CAs everywhere, issue new certificates,
// remove the old CA. A client makes calls all the time, and two nodes keep connections from the
// beginning to the end.
func TestCAIsChanged(t *testing.T) {
	t.Parallel()
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newSteadyCluster(t, "a")
	files := []*certFiles{newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleNode, "n2"), newCertFiles(t, certs.RoleClient, "c1")}
	pairs := make([]certtest.Pair, len(files))
	for i, f := range files {
		pairs[i] = f.Issue(old, time.Hour)
		f.Put(pairs[i], old)
	}
	ends := []*Transport{w.node("n1", files[0].use), w.node("n2", files[1].use), w.client("c1", files[2].use)}
	calling, stop := context.WithCancel(context.Background())
	var rounds atomic.Int64
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for cut := 0; calling.Err() == nil; rounds.Add(1) {
			for i, from := range ends {
				to := []string{"n2", "n1", "n1"}[i]
				_, err := from.Call(testContext(t), to, anyMethod, []byte("x"))
				if errors.Is(err, ErrLost) && cut < len(ends) {
					cut++ // the call was in transit when the other side ended the connection, as at a restart
					continue
				}
				if err != nil {
					t.Errorf("%s calls %s: %v", from.Self().Name, to, err)
				}
			}
		}
	}()
	step := func(pair func(i int) certtest.Pair, trusted ...*certtest.CA) {
		t.Helper()
		for i, f := range files {
			pairs[i] = pair(i)
			f.Put(pairs[i], trusted...)
			testkit.Must(t, ends[i].Renew())
			before := rounds.Load()
			testkit.Await(t, "all have called since", func() bool { return rounds.Load() > before+1 })
		}
	}
	same := func(i int) certtest.Pair { return pairs[i] }
	testkit.Await(t, "all are connected", func() bool { return ends[0].Stats().Accepted == 2 && ends[1].Stats().Accepted == 1 })
	step(same, old, next)
	step(func(i int) certtest.Pair { return files[i].Issue(next, time.Hour) }, old, next)
	for i, end := range ends {
		if n := end.Stats().connected(); n != 1 {
			t.Errorf("%s dialled %d times while nobody was distrusted, want once", files[i].id.Name, n)
		}
	}
	step(same, next)
	testkit.Await(t, "no connection is left that only the old CA vouches for", func() bool {
		for _, end := range ends {
			if end.Stats().connected() < 2 {
				return false
			}
		}
		return ends[0].Stats().Accepted == 2 && ends[1].Stats().Accepted == 1
	})
	stop()
	receive(t, "the caller ends", stopped)
}

// TestNewLeafBeforeItsCAIsTrusted: the certificate is refused, and accepted when the CA files
// follow.
func TestNewLeafBeforeItsCAIsTrusted(t *testing.T) {
	t.Parallel()
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newCluster(t, "a")
	first, second := newCertFiles(t, certs.RoleNode, "n1"), newCertFiles(t, certs.RoleNode, "n2")
	first.Put(first.Issue(old, time.Hour), old)
	second.Put(second.Issue(next, time.Hour), old, next)
	n1, n2 := w.node("n1", first.use), w.node("n2", second.use)
	wantRefused(t, n1, func(ctx context.Context) error {
		_, err := n1.Call(ctx, "n2", anyMethod, nil)
		return err
	}, `certificate of "n2"`, "unknown authority")
	wantRefused(t, n2, func(ctx context.Context) error {
		_, err := n2.Call(ctx, "n1", anyMethod, nil)
		return err
	}, "the server refused our certificate")
	first.Put(first.Issue(old, time.Hour), old, next)
	testkit.Await(t, "n1 looks at its files because it refuses n2", func() bool {
		_, err := n2.Call(testContext(t), "n1", anyMethod, nil)
		return err == nil
	})
}
