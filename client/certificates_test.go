package client_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// secret is a result of Config.Certificates.
type secret struct {
	ca, cert, key []byte
	err           error
}

func (s *secret) get() (ca, cert, key []byte, err error) { return s.ca, s.cert, s.key, s.err }

func (w *fakeCluster) secret() *secret {
	read := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(w.dir, name))
		testkit.Must(w.t, err)
		return text
	}
	return &secret{ca: read("ca.crt"), cert: read("client.crt"), key: read("client.key")}
}

func TestCertificatesFromMemoryAreRenewed(t *testing.T) {
	t.Parallel()
	w := newFakeCluster(t, "test")
	n := w.node("n1")
	w.form(n)
	var current atomic.Pointer[secret]
	current.Store(w.secret())
	c := w.open(client.Config{Addrs: []string{n.addr}, Timeout: long, Certificates: func() (ca, cert, key []byte, err error) {
		return current.Load().get()
	}})
	for _, bad := range []*secret{{}, {err: errors.New("sealed")}} {
		current.Store(bad)
		if err := c.RenewCertificates(); err == nil {
			t.Errorf("accepted %+v", bad)
		}
	}
	testkit.Must(t, c.CreateBucket(t.Context(), "before"))

	// The node returns under another CA, so only the new certificates can reach it.
	testkit.Must(t, n.trans.Close())
	next := newFakeCluster(t, "test")
	next.node("n1")
	w.dir = next.dir
	current.Store(next.secret())
	testkit.Must(t, c.RenewCertificates())
	n.listen(n.addr)
	_, err := c.Bucket(t.Context(), "before")
	testkit.Must(t, err)
}

func TestOpenChecksCertificatesFromMemory(t *testing.T) {
	w := newFakeCluster(t, "test")
	good, cfg := w.secret(), w.config(silence(t))
	cfg.Certificates = good.get
	if _, err := client.Open(t.Context(), cfg); !errors.Is(err, kv.ErrInvalid) {
		t.Errorf("with files too: got %v, want %v", err, kv.ErrInvalid)
	}
	for want, bad := range map[string]*secret{
		"sealed":                         {err: errors.New("sealed")},
		"<ca in memory> contains no PEM": {cert: good.cert, key: good.key},
		"certificate <cert in memory>":   {ca: good.ca, cert: good.key, key: good.cert},
	} {
		_, err := client.Open(t.Context(), client.Config{Addrs: cfg.Addrs, Certificates: bad.get})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
