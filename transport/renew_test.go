package transport

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

// office issues the certificates of one process, in its own files.
type office struct {
	t   *testing.T
	dir string
	id  Identity
}

func newOffice(t *testing.T, role Role, name string) *office {
	t.Helper()
	return &office{t: t, dir: t.TempDir(), id: Identity{"a", role, name}}
}

func (o *office) file(name string) string { return filepath.Join(o.dir, name) }

// put writes the files: the certificates of the CAs that are trusted, and a pair.
func (o *office) put(pair certtest.Pair, trusted ...*certtest.CA) {
	o.t.Helper()
	cas := ""
	for _, ca := range trusted {
		cas += ca.PEM
	}
	certtest.Replace(o.t, map[string]string{o.file("ca.crt"): cas, o.file("x.crt"): pair.Cert, o.file("x.key"): pair.Key})
}

// issue makes a pair that has been valid for a year and expires after left.
func (o *office) issue(ca *certtest.CA, left time.Duration) certtest.Pair {
	o.t.Helper()
	now := time.Now()
	return ca.Issue(o.t, o.id.String(), now.AddDate(-1, 0, 0), now.Add(left))
}

func (o *office) use(c *Config) {
	c.CAFile, c.CertFile, c.KeyFile = o.file("ca.crt"), o.file("x.crt"), o.file("x.key")
}

const year = 365 * 24 * time.Hour

func newCA(t *testing.T, name string) *certtest.CA {
	t.Helper()
	return certtest.NewCA(t, name, time.Now().Add(year))
}

// endSoon replaces a pair with one that is about to expire.
func (o *office) endSoon(end *Transport, ca *certtest.CA) {
	o.t.Helper()
	for left := 2 * time.Second; ; left *= 2 { // on a busy machine, two seconds may be too short
		o.put(o.issue(ca, left), ca)
		if err := end.Renew(); err == nil {
			return
		} else if left > testWait {
			o.t.Fatal(err)
		}
	}
}

// ended waits until a pair that was about to expire has expired: certificates count whole seconds.
func ended(t *testing.T, end *Transport) {
	t.Helper()
	eventually(t, "the certificate ends", func() bool { return end.Usable() != nil })
}

func TestRenewedFilesAreUsedForNewConnections(t *testing.T) {
	ca := newCA(t, "one")
	w := newSteadyTown(t, "a")
	node, user := newOffice(t, RoleNode, "n1"), newOffice(t, RoleClient, "c1")
	node.put(node.issue(ca, time.Hour), ca)
	user.put(user.issue(ca, time.Hour), ca)
	n1, c := w.node("n1", node.use), w.client("c1", user.use)
	call := func(ctx context.Context) error {
		_, err := c.Call(ctx, "n1", 1, nil)
		return err
	}
	testkit.Must(t, call(testContext(t)))
	node.endSoon(n1, ca)
	user.endSoon(c, ca)
	ended(t, n1)
	ended(t, c)
	testkit.Must(t, call(testContext(t))) // on the existing connection
	c.Forget("n1")
	refused(t, c, call, "expired")

	node.put(node.issue(ca, time.Hour), ca)
	testkit.Must(t, n1.Renew())
	c.Forget("n1") // and the refusal
	refused(t, c, call, "the server refused our certificate", "expired on")
	user.put(user.issue(ca, time.Hour), ca)
	c.Forget("n1")
	testkit.Must(t, call(testContext(t))) // a refused caller checks the files before it fails
	if n := c.Stats().Dialled; n != 1 {
		t.Errorf("got %d connections, want 1", n)
	}
}

func TestFilesAreLookedAt(t *testing.T) {
	ca := newCA(t, "one")
	node := newOffice(t, RoleNode, "n1")
	now := time.Now()
	node.put(ca.Issue(t, node.id.String(), now.Add(-time.Second), now.Add(5*time.Second)), ca)
	n1 := newTown(t, "a").node("n1", node.use)
	node.put(node.issue(ca, time.Hour), ca)
	eventually(t, "the new certificate is there", func() bool {
		own, _ := n1.Certificate()
		return time.Until(own.Until) > time.Minute
	})
	for lifetime, want := range map[time.Duration]time.Duration{10 * time.Minute: 10 * time.Second, year: checkEvery} {
		node.put(ca.Issue(t, node.id.String(), now, now.Add(lifetime)), ca)
		testkit.Must(t, n1.Renew())
		if got := n1.untilCheck(); got != want {
			t.Errorf("a certificate for %v is checked every %v, want %v", lifetime, got, want)
		}
	}
}

func TestWrongFilesAreRefused(t *testing.T) {
	ca, other := newCA(t, "one"), newCA(t, "two")
	node := newOffice(t, RoleNode, "n1")
	good := node.issue(ca, time.Hour)
	node.put(good, ca)
	lines := newLogLines()
	n1 := newTown(t, "a").node("n1", node.use, func(c *Config) { c.Logger = lines.logger() })
	until, _ := n1.Certificate()
	stranger := &office{t: t, id: Identity{"a", RoleNode, "n2"}}
	for _, test := range []struct {
		pair  certtest.Pair
		ca    *certtest.CA
		words string
	}{
		{certtest.Pair{Cert: node.issue(ca, year).Cert, Key: good.Key}, ca, "private key does not match"},
		{certtest.Pair{Cert: "", Key: good.Key}, ca, "failed to find any PEM data"},
		{stranger.issue(ca, year), ca, "is for manykv://a/node/n2, want manykv://a/node/n1"},
		{node.issue(ca, -time.Hour), ca, "expired on"},
		{ca.Issue(t, node.id.String(), time.Now().Add(time.Hour), time.Now().Add(year)), ca, "is not valid before"},
		{node.issue(other, year), ca, "does not stand under"},
		{good, other, "does not stand under"},
		{good, &certtest.CA{}, "contains no PEM certificate"},
	} {
		node.put(test.pair, test.ca)
		for range 3 {
			if err := n1.Renew(); err == nil || !strings.Contains(err.Error(), test.words) {
				t.Errorf("got %v, want %q", err, test.words)
			}
		}
		if own, _ := n1.Certificate(); own != until {
			t.Errorf("%s: got a certificate until %s, want the old one", test.words, own.Until)
		}
	}
	lines.mu.Lock()
	defer lines.mu.Unlock()
	if n := strings.Count(strings.Join(lines.lines, ""), "files rejected"); n == 0 || n > 8+1 { // a check may fall between two files
		t.Errorf("%d rejections were logged, want each once: %s", n, lines.lines)
	}
}

// TestNewCAIsTakenBesideAWrongPair: other processes may already have certificates of the new CA.
func TestNewCAIsTakenBesideAWrongPair(t *testing.T) {
	ca, next := newCA(t, "one"), newCA(t, "two")
	node, user := newOffice(t, RoleNode, "n1"), newOffice(t, RoleClient, "c1")
	node.put(node.issue(ca, time.Hour), ca)
	user.put(user.issue(next, time.Hour), ca, next)
	w := newTown(t, "a")
	n1, c := w.node("n1", node.use), w.client("c1", user.use)
	node.put(certtest.Pair{}, ca, next)
	if err := n1.Renew(); err == nil {
		t.Error("an empty pair was taken")
	}
	_, err := c.Call(testContext(t), "n1", 1, nil)
	testkit.Must(t, err)
}

// TestAllFilesAtOnce replaces the files as Kubernetes does, by changing the target of a link.
func TestAllFilesAtOnce(t *testing.T) {
	ca, next := newCA(t, "one"), newCA(t, "two")
	node := newOffice(t, RoleNode, "n1")
	mount := node.dir
	for version, from := range []*certtest.CA{ca, next} {
		node.dir = filepath.Join(mount, []string{"..1", "..2"}[version])
		testkit.Must(t, os.Mkdir(node.dir, 0o700))
		node.put(node.issue(from, time.Hour), from)
	}
	testkit.Must(t, os.Symlink("..1", filepath.Join(mount, "..data")))
	node.dir = filepath.Join(mount, "..data")
	n1 := newTown(t, "a").node("n1", node.use)
	testkit.Must(t, os.Symlink("..2", filepath.Join(mount, "..data_tmp")))
	testkit.Must(t, os.Rename(filepath.Join(mount, "..data_tmp"), node.dir))
	testkit.Must(t, n1.Renew())
	if got := n1.creds.Load().cas[0].Subject.CommonName; got != "two" {
		t.Errorf("trusts CA %q, want two", got)
	}
}

func TestOpenWithAnEndedPair(t *testing.T) {
	ca := newCA(t, "one")
	w := newTown(t, "a")
	node, user := newOffice(t, RoleNode, "n1"), newOffice(t, RoleClient, "c1")
	user.put(user.issue(ca, -time.Hour), ca)
	cfg := w.config("c1", RoleClient)
	user.use(&cfg)
	if _, err := Open(cfg); !errors.Is(err, ErrExpired) || !containsAll(err.Error(), []string{cfg.CertFile, "that of manykv://a/client/c1 expired on 20"}) {
		t.Fatalf("got %v, want ErrExpired", err)
	}
	node.put(node.issue(ca, -time.Hour), ca)
	n1 := w.node("n1", node.use)
	if err := n1.Usable(); !errors.Is(err, ErrExpired) {
		t.Errorf("got %v, want ErrExpired", err)
	}
	user.put(user.issue(ca, time.Hour), ca)
	c := w.client("c1", user.use)
	refused(t, c, func(ctx context.Context) error {
		_, err := c.Call(ctx, "n1", 1, nil)
		return err
	}, "expired")
	node.put(node.issue(ca, time.Hour), ca)
	eventually(t, "the node takes its new certificate", func() bool { return n1.Usable() == nil })
	eventually(t, "the client is served", func() bool {
		_, err := c.Call(testContext(t), "n1", 1, nil)
		return err == nil
	})
}

// TestCAIsChanged tests the whole procedure: trust both CAs everywhere, issue new certificates,
// remove the old CA. A client makes calls all the time, and two nodes keep connections from the
// beginning to the end.
func TestCAIsChanged(t *testing.T) {
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newSteadyTown(t, "a")
	offices := []*office{newOffice(t, RoleNode, "n1"), newOffice(t, RoleNode, "n2"), newOffice(t, RoleClient, "c1")}
	pairs := make([]certtest.Pair, len(offices))
	for i, o := range offices {
		pairs[i] = o.issue(old, time.Hour)
		o.put(pairs[i], old)
	}
	ends := []*Transport{w.node("n1", offices[0].use), w.node("n2", offices[1].use), w.client("c1", offices[2].use)}
	calling, stop := context.WithCancel(context.Background())
	var rounds atomic.Int64
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for cut := 0; calling.Err() == nil; rounds.Add(1) {
			for i, from := range ends {
				to := []string{"n2", "n1", "n1"}[i]
				_, err := from.Call(testContext(t), to, 1, []byte("x"))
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
		for i, o := range offices {
			pairs[i] = pair(i)
			o.put(pairs[i], trusted...)
			testkit.Must(t, ends[i].Renew())
			before := rounds.Load()
			eventually(t, "all have called since", func() bool { return rounds.Load() > before+1 })
		}
	}
	same := func(i int) certtest.Pair { return pairs[i] }
	eventually(t, "all are connected", func() bool { return ends[0].Stats().Accepted == 2 && ends[1].Stats().Accepted == 1 })
	step(same, old, next)
	step(func(i int) certtest.Pair { return offices[i].issue(next, time.Hour) }, old, next)
	for i, end := range ends {
		if n := end.Stats().connected(); n != 1 {
			t.Errorf("%s dialled %d times while nobody was distrusted, want once", offices[i].id.Name, n)
		}
	}
	step(same, next)
	eventually(t, "no connection is left that only the old CA vouches for", func() bool {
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
	old, next := newCA(t, "old"), newCA(t, "next")
	w := newTown(t, "a")
	first, second := newOffice(t, RoleNode, "n1"), newOffice(t, RoleNode, "n2")
	first.put(first.issue(old, time.Hour), old)
	second.put(second.issue(next, time.Hour), old, next)
	n1, n2 := w.node("n1", first.use), w.node("n2", second.use)
	refused(t, n1, func(ctx context.Context) error {
		_, err := n1.Call(ctx, "n2", 1, nil)
		return err
	}, `certificate of "n2"`, "unknown authority")
	refused(t, n2, func(ctx context.Context) error {
		_, err := n2.Call(ctx, "n1", 1, nil)
		return err
	}, "the server refused our certificate")
	first.put(first.issue(old, time.Hour), old, next)
	eventually(t, "n1 looks at its files because it refuses n2", func() bool {
		_, err := n2.Call(testContext(t), "n1", 1, nil)
		return err == nil
	})
}

func TestWarningsBeforeTheEnd(t *testing.T) {
	day := 24 * time.Hour
	ca := certtest.NewCA(t, "one", time.Now().Add(100*day))
	node := newOffice(t, RoleNode, "n1")
	node.put(node.issue(ca, 60*day), ca)
	lines := newLogLines()
	n1 := newTown(t, "a").node("n1", node.use, func(c *Config) { c.Logger = lines.logger() })
	own, above := n1.Certificate()
	for _, step := range []struct {
		at   time.Time
		want []string // text expected in the lines so far
	}{
		{own.Until.Add(-31 * day), nil},
		{own.Until.Add(-30 * day), []string{"certificate expires soon"}},
		{own.Until.Add(-29 * day), []string{"certificate expires soon"}},
		{own.Until.Add(-7 * day), []string{"certificate expires soon", "days=7"}},
		{own.Until.Add(-day), []string{"days=30", "days=7", "days=1"}},
		{own.Until, []string{"days=30", "days=7", "days=1", "certificate expired"}},
		{own.Until.Add(time.Minute), []string{"days=30", "days=7", "days=1", "certificate expired"}},
		{own.Until.Add(2 * time.Hour), []string{"days=30", "days=7", "days=1", "expired", "expired"}},
		{above.Until.Add(-7*day - time.Minute), []string{"", "", "", "", "", "expired", "CA certificate expires soon"}},
	} {
		n1.warn(step.at)
		lines.mu.Lock()
		got := lines.lines
		lines.mu.Unlock()
		if len(got) != len(step.want) {
			t.Fatalf("at %s: got %d lines, want %d: %s", step.at, len(got), len(step.want), got)
		}
		for i, words := range step.want {
			if !strings.Contains(got[i], words) {
				t.Errorf("at %s: got %q, want %q", step.at, got[i], words)
			}
		}
	}
}

func TestShortLivesAreNoNews(t *testing.T) {
	now := time.Now()
	for _, test := range []struct {
		life, left time.Duration
		want       bool
	}{
		{year, 31 * 24 * time.Hour, false},
		{year, 30 * 24 * time.Hour, true},
		{90 * 24 * time.Hour, 30 * 24 * time.Hour, false}, // renewed about now
		{90 * 24 * time.Hour, 7 * 24 * time.Hour, true},
		{24 * time.Hour, time.Minute, false},
		{24 * time.Hour, 0, true},
		{time.Minute, -time.Hour, true},
	} {
		v := Validity{From: now.Add(test.left - test.life), Until: now.Add(test.left)}
		if got := v.EndsSoon(now); got != test.want {
			t.Errorf("a life of %s with %s left: got %t, want %t", test.life, test.left, got, test.want)
		}
	}
}
