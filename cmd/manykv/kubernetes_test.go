package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/manykv/manykv/client"
	"github.com/manykv/manykv/internal/exitcode"
	"github.com/manykv/manykv/internal/host/kube"
	"github.com/manykv/manykv/internal/host/kube/kubetest"
)

// certs runs `manykv kubernetes certs` in a pod of the cluster "shop-kv".
func certs(ctx context.Context, s *kubetest.Server, more ...string) result {
	p, stdout, stderr := newProgram("")
	p.lookupEnv, p.account = s.Env, s.Account
	args := []string{"kubernetes", "certs", "--cluster", "shop-kv", "--ca-secret", "shop-kv-ca", "--secret", "shop-kv-certs", "--client-secret", "shop-kv-client", "--nodes", "4"}
	code := p.run(ctx, append(args, more...))
	return result{code, stdout.String(), stderr.String()}
}

// nothingDue checks that a run reports that there was nothing to do, besides what it prints on standard error.
func nothingDue(t *testing.T, s *kubetest.Server, r result, stderr string) {
	t.Helper()
	files := s.Secret("shop-kv-certs")
	pair, err := tls.X509KeyPair(files["shop-kv-0.crt"], files["shop-kv-0.key"])
	if err != nil {
		t.Fatal(err)
	}
	want := "secret shop-kv-certs: nothing is due; the first certificate expires on " + pair.Leaf.NotAfter.Format(time.DateOnly) + "\n"
	if r != (result{stdout: want, stderr: stderr}) {
		t.Errorf("got %+v, want %q", r, want)
	}
}

// wholeSecrets checks that all certificates are trusted by the users of the other Secrets, and that the files for pods exist.
func wholeSecrets(t *testing.T, s *kubetest.Server) {
	t.Helper()
	ca := s.Secret("shop-kv-ca")
	nodes := s.Secret("shop-kv-certs")
	clients := s.Secret("shop-kv-client")
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca["ca.crt"]) || !bytes.Equal(ca["ca.crt"], nodes["ca.crt"]) || !bytes.Equal(ca["ca.crt"], clients["ca.crt"]) {
		t.Fatalf("got different ca.crt:\n%s\n%s\n%s", ca["ca.crt"], nodes["ca.crt"], clients["ca.crt"])
	}
	if len(nodes["gossip.key"]) != 65 || !bytes.Equal(ca["gossip.key"], nodes["gossip.key"]) || clients["gossip.key"] != nil || nodes["ca.key"] != nil {
		t.Errorf("got gossip keys %q and %q, and %d files for clients", ca["gossip.key"], nodes["gossip.key"], len(clients))
	}
	for name, files := range map[string]map[string][]byte{"shop-kv-0": nodes, "shop-kv-1": nodes, "shop-kv-2": nodes, "shop-kv-3": nodes, "client": clients} {
		pair, err := tls.X509KeyPair(files[name+".crt"], files[name+".key"])
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got := pair.Leaf.URIs[0].String(); !strings.HasPrefix(got, "manykv://shop-kv/") || !strings.HasSuffix(got, "/"+name) {
			t.Errorf("%s is %s", name, got)
		}
	}
}

func TestCertificatesOfPods(t *testing.T) {
	s := kubetest.Start(t)
	want := "secret shop-kv-ca: a CA, a gossip key\n" +
		"secret shop-kv-certs: ca.crt, gossip.key, shop-kv-0.crt, shop-kv-1.crt, shop-kv-2.crt, and 1 more\n" +
		"secret shop-kv-client: ca.crt, client.crt, client.toml\n"
	if r := certs(t.Context(), s); r != (result{stdout: want}) {
		t.Fatalf("got %+v, want\n%s", r, want)
	}
	wholeSecrets(t, s)
	dir := t.TempDir()
	writeFile(t, dir, "client.toml", s.Secret("shop-kv-client")["client.toml"])
	cfg, err := client.LoadConfig(dir + "/client.toml")
	if err != nil || !slices.Equal(cfg.Addrs, []string{"shop-kv-headless.shop.svc:7400"}) || cfg.CertFile != dir+"/client.crt" {
		t.Errorf("got %+v, %v", cfg, err)
	}

	before := len(s.Calls())
	nothingDue(t, s, certs(t.Context(), s), "")
	if calls := s.Calls()[before:]; slices.ContainsFunc(calls, func(c string) bool { return !strings.HasPrefix(c, "GET ") }) {
		t.Errorf("again: got %q, want nothing written", calls)
	}
	if r := certs(t.Context(), s, "--addr", "kv.example:1"); r.stdout != "secret shop-kv-client: client.toml\n" {
		t.Errorf("another address: got %+v", r)
	}
	if r := certs(t.Context(), s, "--host", "shop-kv.shop.svc", "--addr", "kv.example:1"); r.stdout != "secret shop-kv-certs: shop-kv-0.crt, shop-kv-1.crt, shop-kv-2.crt, shop-kv-3.crt\n" {
		t.Errorf("for other tools: got %+v", r)
	}
	if pair, err := tls.X509KeyPair(s.Secret("shop-kv-certs")["shop-kv-3.crt"], s.Secret("shop-kv-certs")["shop-kv-3.key"]); err != nil || pair.Leaf.VerifyHostname("shop-kv.shop.svc") != nil {
		t.Errorf("got %+v, %v, want a certificate for the Service", pair.Leaf, err)
	}
	s.Delete("secrets/shop-kv-certs")
	if r := certs(t.Context(), s); r.code != 0 {
		t.Errorf("without the nodes' Secret: got %+v", r)
	}
	wholeSecrets(t, s)
	s.Delete("secrets/shop-kv-ca")
	certs(t.Context(), s).mustFail(t, exitcode.Failed, "secret shop-kv-certs exists, but the CA that signed it is missing")
}

// TestCertificatesOfPodsByManyAtOnce: the first of several runs creates the CA, and all of them use it.
func TestCertificatesOfPodsByManyAtOnce(t *testing.T) {
	s := kubetest.Start(t)
	var all sync.WaitGroup
	for range 6 {
		all.Go(func() {
			if r := certs(t.Context(), s); r.code != 0 {
				t.Errorf("got %+v", r)
			}
		})
	}
	all.Wait()
	wholeSecrets(t, s)
}

// TestCertificatesOfPodsCutShort aborts a run before each of its calls, and after it with the answer lost. The next run
// completes the Secrets.
func TestCertificatesOfPodsCutShort(t *testing.T) {
	for call := 1; ; call++ {
		s := kubetest.Start(t)
		ctx, cut := context.WithCancel(t.Context())
		calls := 0
		s.Intercept(func(r *http.Request) *kubetest.Answer {
			calls++
			if calls == call {
				cut()
			}
			return nil
		})
		r := certs(ctx, s)
		done := ctx.Err() == nil
		cut()
		ca := s.Secret("shop-kv-ca")["ca.crt"]
		if r := certs(t.Context(), s); r.code != 0 {
			t.Fatalf("after call %d was the last: %+v", call, r)
		}
		wholeSecrets(t, s)
		if ca != nil && !bytes.Equal(ca, s.Secret("shop-kv-ca")["ca.crt"]) {
			t.Errorf("after call %d was the last there is another CA", call)
		}
		if done {
			if r.code != 0 || call < 6 {
				t.Errorf("got %+v after %d calls", r, call-1)
			}
			return
		}
	}
}

// TestTheCAOfPodsIsChanged: in three steps over several days.
func TestTheCAOfPodsIsChanged(t *testing.T) {
	s := kubetest.Start(t)
	if r := certs(t.Context(), s); r.code != 0 {
		t.Fatalf("got %+v", r)
	}
	old := s.Secret("shop-kv-ca")["ca.crt"]
	if r := certs(t.Context(), s, "--change-ca"); !strings.Contains(r.stdout, "secret shop-kv-ca: there is a new CA, trusted beside the old one\nsecret shop-kv-certs: ca.crt\n") {
		t.Errorf("got %+v", r)
	}
	nothingDue(t, s, certs(t.Context(), s, "--change-ca"), "the CA is being changed already\n")
	for _, says := range []string{"the new CA signs from now on", "the old CA is trusted no more"} {
		wholeSecrets(t, s)
		nothingDue(t, s, certs(t.Context(), s), "")
		aDayLater(t, s)
		if r := certs(t.Context(), s); r.code != 0 || !strings.Contains(r.stdout, says) {
			t.Errorf("got %+v, want %q", r, says)
		}
	}
	wholeSecrets(t, s)
	ca := s.Secret("shop-kv-ca")
	if bytes.Contains(ca["ca.crt"], old) || bytes.Count(ca["ca.crt"], []byte("BEGIN")) != 1 || len(ca) != 3 {
		t.Errorf("got %q, want the new CA alone", slices.Sorted(maps.Keys(ca)))
	}
	aDayLater(t, s)
	nothingDue(t, s, certs(t.Context(), s), "")
}

// aDayLater makes the supplied certificates a day older.
func aDayLater(t *testing.T, s *kubetest.Server) {
	t.Helper()
	k, err := kube.InPod(s.Env, s.Account)
	if err != nil {
		t.Fatal(err)
	}
	ca, err := k.Secret(t.Context(), "shop-kv-ca")
	if err != nil || ca.Data["supplied"] == nil {
		return
	}
	ca.Data["supplied"] = fmt.Appendf(nil, "%s", time.Now().Add(-24*time.Hour).UTC().Format(time.RFC3339))
	if err := k.UpdateSecret(t.Context(), ca); err != nil {
		t.Fatal(err)
	}
}

func TestCertificatesOfPodsWithoutARole(t *testing.T) {
	s := kubetest.Start(t)
	s.Intercept(func(*http.Request) *kubetest.Answer { return &kubetest.Answer{Code: http.StatusForbidden} })
	certs(t.Context(), s).mustFail(t, exitcode.Failed, "secret shop-kv-certs: forbidden")
}
