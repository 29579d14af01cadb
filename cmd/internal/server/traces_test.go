package server

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/x509roots/fallback/bundle"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/transport/certtest"
)

func TestSpansAreSentToTheCollector(t *testing.T) {
	got := make(chan string, 10)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || len(body) == 0 {
			t.Errorf("got %d bytes, %v, want spans", len(body), err)
		}
		got <- r.Method + " " + r.URL.Path
	}))
	defer collector.Close()
	tracer, stop, err := (&Server{Config: &Config{OTLP: collector.URL, Name: "n1"}, Logger: slog.New(slog.DiscardHandler)}).startTraces(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, span := tracer.Start(t.Context(), "get-many")
	span.End()
	if err := stop(t.Context()); err != nil { // it sends the remaining spans
		t.Fatal(err)
	}
	if first := <-got; first != "POST /v1/traces" {
		t.Errorf("got %s", first)
	}
	if tracer, stop, err := (&Server{Config: &Config{OTLP: "", Name: "n1"}, Logger: slog.New(slog.DiscardHandler)}).startTraces(t.Context()); tracer != nil || err != nil || stop(t.Context()) != nil {
		t.Errorf("got %v, %v without a collector, want no tracer", tracer, err)
	}
}

func TestSpansThatWereAcceptedWithAWarningAreNotSentAgain(t *testing.T) {
	var requests atomic.Int32
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Content-Type", "application/x-protobuf")
		io.WriteString(w, "\x0a\x06\x12\x04note") // a partial success that rejects nothing
	}))
	defer collector.Close()
	tracer, stop, err := (&Server{Config: &Config{OTLP: collector.URL, Name: "n1"}, Logger: slog.New(slog.DiscardHandler)}).startTraces(t.Context())
	testkit.Must(t, err)
	_, span := tracer.Start(t.Context(), "get-many")
	span.End()
	testkit.Must(t, stop(t.Context()))
	if got := requests.Load(); got != 1 {
		t.Errorf("got %d requests, want 1", got)
	}
}

func TestSpansNameTheNodeAndTheService(t *testing.T) {
	t.Setenv("OTEL_SERVICE_NAME", "orders")
	files, ca := certtest.NewFiles(t, "manykv://test/node/n7"), certtest.NewCA(t, "test", time.Now().AddDate(1, 0, 0))
	files.Put(files.Issue(ca, time.Hour), ca)
	_, cert, key := files.Paths()
	got, err := (&Server{Config: &Config{CertFile: cert, KeyFile: key}, Version: "v"}).traceResource()
	if want := "service.instance.id=n7,service.name=orders,service.version=v"; err != nil || got.String() != want {
		t.Errorf("got %v, %v, want %s", got, err, want)
	}
}

// TestRenewedCertificatesOfTheCollector: the SDK reads their files only once.
func TestRenewedCertificatesOfTheCollector(t *testing.T) {
	got := make(chan struct{}, 1)
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		select {
		case got <- struct{}{}:
		default:
		}
	}))
	collector.Config.ErrorLog = log.New(io.Discard, "", 0)
	collector.StartTLS()
	defer collector.Close()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "ca.pem"), []byte(certtest.NewCA(t, "previous", time.Now().AddDate(1, 0, 0)).PEM))
	t.Setenv("OTEL_EXPORTER_OTLP_CERTIFICATE", filepath.Join(dir, "ca.pem"))
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "10") // milliseconds
	failed := make(chan string, 100)
	tracer, stop, err := (&Server{Config: &Config{OTLP: collector.URL, Name: "n1"}, Logger: slog.New(slog.NewTextHandler(lineWriter(failed), nil))}).startTraces(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	send := func() {
		_, span := tracer.Start(t.Context(), "get-many")
		span.End()
	}
	send()
	if why := <-failed; !strings.Contains(why, "unknown authority") {
		t.Errorf("got %s, want the CA to be unknown", why)
	}
	writeFile(t, filepath.Join(dir, "ca.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: collector.Certificate().Raw}))
	for deadline := time.After(time.Minute); ; {
		send()
		select {
		case <-got:
			if err := stop(t.Context()); err != nil {
				t.Error(err)
			}
			return
		case <-failed: // it was sent before the file was read
		case <-deadline:
			t.Fatal("the collector gets no spans")
		}
	}
}

func writeFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

// lineWriter sends what is written to a channel.
type lineWriter chan string

func (w lineWriter) Write(b []byte) (int, error) {
	w <- string(b)
	return len(b), nil
}

// A process reads the system's roots only once, so each case needs its own process.
func TestACollectorsCertificateIsVerifiedWithAndWithoutRootsOfTheSystem(t *testing.T) {
	if collector := os.Getenv("TEST_COLLECTOR"); collector != "" {
		sendSpan(t, collector, os.Getenv("TEST_PUBLIC") != "")
		return
	}
	got := make(chan string, 2)
	collector := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Connection", "close")
		got <- r.URL.Path
	}))
	defer collector.Close()
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "own.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: collector.Certificate().Raw}))
	for _, c := range []struct{ name, roots, public string }{
		{"the system has roots, which are the only ones then", "own.pem", ""},
		{"the system has none", "nothing.pem", "yes"},
	} {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), "TEST_COLLECTOR="+collector.URL, "TEST_PUBLIC="+c.public,
			"SSL_CERT_FILE="+filepath.Join(dir, c.roots), "SSL_CERT_DIR="+filepath.Join(dir, "nowhere"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", c.name, err, out)
		}
	}
	if len(got) != 1 || <-got != "/v1/traces" { // only the system's own roots include this collector's CA
		t.Errorf("got %d requests, want spans from the first alone", len(got))
	}
}

// sendSpan sends a span to a collector, and checks whether public certificates are trusted
// afterwards.
func sendSpan(t *testing.T, collector string, public bool) {
	t.Helper()
	trusted := func() bool {
		for root := range bundle.Roots() {
			if cert, err := x509.ParseCertificate(root.Certificate); err != nil {
				t.Fatal(err)
			} else if root.Constraint == nil {
				_, err := cert.Verify(x509.VerifyOptions{CurrentTime: cert.NotBefore})
				return err == nil
			}
		}
		return false
	}
	if trusted() {
		t.Error("public certificates are trusted before")
	}
	tracer, stop, err := (&Server{Config: &Config{OTLP: collector, Name: "n1"}, Logger: slog.New(slog.DiscardHandler)}).startTraces(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, span := tracer.Start(t.Context(), "get-many")
	span.End()
	if err := stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if trusted() != public {
		t.Errorf("public certificates are trusted: %v, want %v", !public, public)
	}
}
