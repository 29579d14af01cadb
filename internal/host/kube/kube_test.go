package kube

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/host/kube/kubetest"
)

// callLimit is far more than a call with a few attempts takes.
const callLimit = time.Minute

// open returns a pod's client, and a context for its calls.
func open(t *testing.T, s *kubetest.Server) (context.Context, *Client) {
	t.Helper()
	c, err := InPod(s.Env, s.Account)
	if err != nil {
		t.Fatal(err)
	}
	ctx, done := context.WithTimeout(t.Context(), callLimit)
	t.Cleanup(done)
	return ctx, c
}

func fails(t *testing.T, err, class error, says ...string) {
	t.Helper()
	if err == nil || class != nil && !errors.Is(err, class) {
		t.Fatalf("got %v, want %v", err, class)
	}
	for _, text := range says {
		if !strings.Contains(err.Error(), text) {
			t.Errorf("got %q, want it to say %q", err, text)
		}
	}
}

func TestAStatefulSetsReplicas(t *testing.T) {
	s := kubetest.Start(t)
	ctx, c := open(t, s)
	s.Scale("manykv", 3)
	set, err := c.StatefulSet(ctx, "manykv")
	if err != nil || set != (StatefulSet{Replicas: 3, Service: "manykv-headless"}) {
		t.Errorf("got %+v, %v", set, err)
	}
	_, err = c.StatefulSet(ctx, "other")
	fails(t, err, ErrNotFound, `stateful set other: not found: 404 Not Found: statefulsets "other" not found`)
	for ordinal, want := range map[int]bool{4: false, 5: true, 7: true, 8: false} {
		if got := (StatefulSet{First: 5, Replicas: 3}).Has(ordinal); got != want {
			t.Errorf("5 to 7 has %d: got %v", ordinal, got)
		}
	}
}

func TestEndpointsOfAService(t *testing.T) {
	s := kubetest.Start(t)
	ctx, c := open(t, s)
	if addrs, err := c.Endpoints(ctx, "manykv-headless"); err != nil || len(addrs) > 0 {
		t.Errorf("without pods: got %v, %v", addrs, err)
	}
	s.SetEndpoints("other", kubetest.Pod{Name: "other-0", IP: "10.0.0.9"})
	s.SetEndpoints("manykv-headless", kubetest.Pod{Name: "manykv-0", IP: "10.0.0.1", Ready: true}, kubetest.Pod{Name: "manykv-1", IP: "10.0.0.2", Terminating: true})
	addrs, err := c.Endpoints(ctx, "manykv-headless")
	want := []Endpoint{
		{Addr: netip.MustParseAddr("10.0.0.1"), Pod: "manykv-0", Serving: true}, {Addr: netip.MustParseAddr("10.0.0.2"), Pod: "manykv-1", Terminating: true},
	}
	if err != nil || !slices.Equal(addrs, want) {
		t.Errorf("got %v, %v, want %v", addrs, err, want)
	}
}

// TestAStatefulSetMustSayHowManyReplicas, because a pod may leave its cluster if the number is too low.
func TestAStatefulSetMustSayHowManyReplicas(t *testing.T) {
	for text, want := range map[string]StatefulSet{
		`{"kind":"StatefulSet","spec":{"replicas":0}}`:                        {},
		`{"kind":"StatefulSet","spec":{"replicas":5,"ordinals":{"start":2}}}`: {First: 2, Replicas: 5},
	} {
		if got, err := decodeStatefulSet([]byte(text)); err != nil || got != want {
			t.Errorf("%s: got %+v, %v, want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{
		``, `{}`, `{"kind":"StatefulSet","spec":{}}`, `{"kind":"StatefulSet","spec":{"replicas":-1}}`, `{"kind":"StatefulSet","spec":{"replicas":"3"}}`,
		`{"kind":"Deployment","spec":{"replicas":3}}`, `{"kind":"StatefulSet","spec":{"replicas":3,"ordinals":{"start":-1}}}`,
	} {
		if got, err := decodeStatefulSet([]byte(text)); err == nil {
			t.Errorf("%s: got %+v, want an error", text, got)
		}
	}
	_, err := decodeStatefulSet([]byte(`{"kind":"StatefulSet","metadata":{"deletionTimestamp":"2026-01-02T03:04:05Z"},"spec":{"replicas":3}}`))
	fails(t, err, ErrNotFound, "it was marked for deletion at 2026-01-02T03:04:05Z")
}

func TestASecretIsMadeReadAndChanged(t *testing.T) {
	s := kubetest.Start(t)
	ctx, c := open(t, s)
	_, err := c.Secret(ctx, "certs")
	fails(t, err, ErrNotFound)
	made := &Secret{Name: "certs", Labels: map[string]string{"app": "manykv"}, Data: map[string][]byte{"a": {0, 0xff}}}
	if err := c.CreateSecret(ctx, made); err != nil {
		t.Fatal(err)
	}
	fails(t, c.CreateSecret(ctx, &Secret{Name: "certs"}), ErrConflict, `"certs" already exists`)
	made.Data["b"] = []byte("text")
	if err := c.UpdateSecret(ctx, made); err != nil { // without reading it first
		t.Fatal(err)
	}
	first, err := c.Secret(ctx, "certs")
	if err != nil || !maps.EqualFunc(first.Data, made.Data, slices.Equal) {
		t.Fatalf("got %v, %v, want %v", first, err, made.Data)
	}
	second, err := c.Secret(ctx, "certs")
	if err != nil {
		t.Fatal(err)
	}
	delete(first.Data, "a")
	if err := c.UpdateSecret(ctx, first); err != nil {
		t.Fatal(err)
	}
	fails(t, c.UpdateSecret(ctx, second), ErrConflict, "the object has been modified")
	if got := s.Secret("certs"); len(got) != 1 || string(got["b"]) != "text" {
		t.Errorf("got %v, want b alone", got)
	}
	if got := s.Object("secrets/certs"); !strings.Contains(got, `"labels":{"app":"manykv"}`) || !strings.Contains(got, `"uid"`) || !strings.Contains(got, `"type":"Opaque"`) {
		t.Errorf("a change has lost what is not ours: %s", got)
	}
	s.Delete("secrets/certs")
	fails(t, c.UpdateSecret(ctx, first), ErrNotFound)
	fails(t, c.CreateSecret(ctx, &Secret{Name: "large", Data: map[string][]byte{"a": make([]byte, 1<<20+1)}}), nil, "422", "Too long")
}

// TestWhatPasses: throttling, unavailability and cut connections are retried.
func TestWhatPasses(t *testing.T) {
	s := kubetest.Start(t)
	ctx, c := open(t, s)
	s.Scale("manykv", 3)
	answers := []*kubetest.Answer{
		{Code: http.StatusTooManyRequests, RetryAfter: "1", Body: "Too many requests, please try again later."},
		{Code: http.StatusServiceUnavailable},
		{Code: http.StatusInternalServerError, RetryAfter: "soon"},
	}
	cut := false
	s.Intercept(func(*http.Request) *kubetest.Answer {
		if len(answers) > 0 {
			next := answers[0]
			answers = answers[1:]
			return next
		}
		if !cut {
			cut = true
			panic(http.ErrAbortHandler)
		}
		return nil
	})
	began := time.Now()
	if set, err := c.StatefulSet(ctx, "manykv"); err != nil || set.Replicas != 3 {
		t.Errorf("got %+v, %v", set, err)
	}
	if took := time.Since(began); took < time.Second {
		t.Errorf("it took %v, and the server had asked for a pause of 1 s", took)
	}
	if got := len(s.Calls()); got != 5 {
		t.Errorf("got %d attempts, want 5", got)
	}
}

func TestAnEndedTokenIsReadAgain(t *testing.T) {
	s := kubetest.Start(t)
	ctx, c := open(t, s)
	s.Scale("manykv", 3)
	s.Expire()
	refused := 0
	s.Intercept(func(*http.Request) *kubetest.Answer {
		refused++
		if refused == 3 {
			s.Renew() // this attempt still had the old token
		}
		return nil
	})
	if set, err := c.StatefulSet(ctx, "manykv"); err != nil || set.Replicas != 3 || refused != 4 {
		t.Errorf("got %+v, %v after %d attempts, want 4", set, err, refused)
	}
}

// TestADeletedAccount: after `helm uninstall`, pods must not wait for a new token.
func TestADeletedAccount(t *testing.T) {
	s := kubetest.Start(t)
	_, c := open(t, s)
	s.Expire()
	_, err := c.StatefulSet(t.Context(), "manykv")
	fails(t, err, ErrForbidden, "401 Unauthorized")
	if got := len(s.Calls()); got != maxRejections {
		t.Errorf("got %d attempts, want %d", got, maxRejections)
	}
}

// TestWhatStands: a missing Role, a redirect and an oversized answer are not retried.
func TestWhatStands(t *testing.T) {
	s := kubetest.Start(t)
	ctx, c := open(t, s)
	for _, a := range []struct {
		kubetest.Answer
		class error
		says  string
	}{
		{kubetest.Answer{Code: http.StatusForbidden, Body: `{"kind":"Status","message":"secrets \"a\" is forbidden: User cannot get resource"}`}, ErrForbidden, "User cannot get resource"},
		{kubetest.Answer{Code: http.StatusGone}, ErrNotFound, "410 Gone"},
		{kubetest.Answer{Code: http.StatusTemporaryRedirect, Body: "elsewhere"}, nil, "307 Temporary Redirect: elsewhere"},
		{kubetest.Answer{Code: http.StatusOK, Body: strings.Repeat(" ", maxAnswer+1)}, nil, "an answer of more than 4194304 bytes"},
		{kubetest.Answer{Code: http.StatusOK, Body: "no JSON"}, nil, "invalid character"},
		{kubetest.Answer{Code: http.StatusOK, Body: `{"kind":"Secret","metadata":{"name":"a"}}`}, nil, `of version ""`},
		{kubetest.Answer{Code: http.StatusBadRequest, Body: strings.Repeat("x", 10_000)}, nil, strings.Repeat("x", maxReason) + "…"},
	} {
		before := len(s.Calls())
		s.Intercept(func(*http.Request) *kubetest.Answer { return &a.Answer })
		_, err := c.Secret(ctx, "a")
		fails(t, err, a.class, a.says)
		if got := len(s.Calls()) - before; got != 1 {
			t.Errorf("%d: got %d attempts, want 1", a.Code, got)
		}
	}
}

// TestASlowServer: the caller's time-out ends the wait, and the error names the call.
func TestASlowServer(t *testing.T) {
	s := kubetest.Start(t)
	_, c := open(t, s)
	s.Intercept(func(r *http.Request) *kubetest.Answer {
		<-r.Context().Done()
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	began := time.Now()
	_, err := c.StatefulSet(ctx, "manykv")
	fails(t, err, context.DeadlineExceeded, "stateful set manykv", "the Kubernetes API")
	if took := time.Since(began); took > callLimit {
		t.Errorf("it took %v", took)
	}
}

func TestNamesAreChecked(t *testing.T) {
	s := kubetest.Start(t)
	ctx, c := open(t, s)
	for _, name := range []string{"", "a/b", "..", "Capital", "a?b", "a%2fb", strings.Repeat("a", 254)} {
		_, err := c.Secret(ctx, name)
		fails(t, err, nil, "secret name")
		_, err = c.StatefulSet(ctx, name)
		fails(t, err, nil, "stateful set name")
		_, err = c.Endpoints(ctx, name)
		fails(t, err, nil, "service name")
		fails(t, c.CreateSecret(ctx, &Secret{Name: name}), nil, "secret name")
	}
	if calls := s.Calls(); len(calls) > 0 {
		t.Errorf("got calls %q, want none", calls)
	}
}

func TestNoPod(t *testing.T) {
	s := kubetest.Start(t)
	_, err := InPod(func(string) (string, bool) { return "", false }, s.Account)
	fails(t, err, nil, "not running in a Kubernetes pod")
	_, err = InPod(s.Env, t.TempDir())
	fails(t, err, os.ErrNotExist, "automountServiceAccountToken")
	if err := os.WriteFile(filepath.Join(s.Account, "namespace"), []byte("../kube-system"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = InPod(s.Env, s.Account)
	fails(t, err, nil, "namespace name")
	c, err := InPod(func(name string) (string, bool) {
		return map[string]string{"KUBERNETES_SERVICE_HOST": "fd00::1", "KUBERNETES_SERVICE_PORT": "443"}[name], true
	}, kubetest.Start(t).Account)
	if err != nil || c.server != "https://[fd00::1]:443" || c.Namespace() != kubetest.Namespace {
		t.Errorf("got %+v, %v", c, err)
	}
}
