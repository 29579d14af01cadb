package web

import (
	"flag"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
	"github.com/manykv/manykv/wasi"
)

var component = flag.String("component", "", "component for BenchmarkRequest; `make bench-wasm` uses bin/guests/visitors-js.wasm")

// BenchmarkRequest measures a request to a component, without the network: with a new instance, and with one that was
// prepared after the previous request.
func BenchmarkRequest(b *testing.B) {
	if *component == "" {
		b.Skip("-component is not set")
	}
	host, err := wasi.Open(b.Context(), wasi.Config{CacheDir: os.TempDir() + "/manykv-bench"})
	testkit.Must(b, err)
	defer func() { testkit.Must(b, host.Close(b.Context())) }()
	binary, err := os.ReadFile(*component)
	testkit.Must(b, err)
	guest, err := host.Compile(b.Context(), binary)
	testkit.Must(b, err)
	h, err := New(Config{Guest: guest, Open: wasi.NewMemory(kv.Limits{}).Open, Logger: slog.New(slog.DiscardHandler)})
	testkit.Must(b, err)
	defer func() { testkit.Must(b, h.Close(b.Context())) }()
	request := func() {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(b.Context(), http.MethodGet, "/", nil))
		if w.Code != http.StatusOK {
			b.Fatalf("%d: %s", w.Code, w.Body)
		}
		for len(h.slots) > 0 { // the guest ends after its response
			runtime.Gosched()
		}
	}
	b.Run("new instance", func(b *testing.B) {
		for b.Loop() {
			b.StopTimer()
			testkit.Must(b, h.closePrepared(b.Context()))
			b.StartTimer()
			request()
		}
	})
	b.Run("prepared instance", func(b *testing.B) {
		for b.Loop() {
			b.StopTimer()
			h.preparing.Wait()
			b.StartTimer()
			request()
		}
	})
}
