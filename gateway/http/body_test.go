package httpapi_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestAFailedReadFailsTheRequest(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		cfg := apiOf(t)
		cfg.Open = true
		s, h := open(t, cfg)
		b := newBucket(t)
		s.expect("PUT", b+"/keys/a", "1", 204, "")
		const first, second = `{"key":"a","value":"2"}`, `{"key":"b","value":"3"}`
		type request struct{ method, path, body string }
		requests := []request{
			{"PUT", "/keys/a", "a value"},
			{"POST", ":set-many", first + "\n" + second + "\n"},
			{"POST", ":set-many", "\ufeff  [" + first + "," + second + "]"},
			{"POST", ":increment", `{"key":"a","delta":12}`},
			{"POST", ":change", "[" + first + "]"},
		}
		for _, path := range []string{":get-many", ":preview", ":delete-many"} {
			for _, keys := range []string{`      ["a","b"]`, "\n\n\n\n\na\nb\nthe third of the keys", first + "\n" + second} {
				requests = append(requests, request{"POST", path, keys})
			}
		}
		// No parser answers 408, so that status shows that the read's error was reported.
		check := func(q request, offset int, mode string) {
			source := testkit.FailOnceLosing([]byte(q.body), offset, 1, os.ErrDeadlineExceeded)
			r := httptest.NewRequestWithContext(t.Context(), q.method, b+q.path, io.NopCloser(source))
			r.Host = "localhost"
			switch mode {
			case "with a length":
				r.ContentLength = int64(len(q.body))
			case "with a key":
				r.Header.Set("Idempotency-Key", t.Name())
			}
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			if w.Code != http.StatusRequestTimeout {
				t.Fatalf("%q %s, failing at %d: got %d %s, want 408", q, mode, offset, w.Code, strings.TrimSpace(w.Body.String()))
			}
		}
		for _, q := range requests {
			for offset := range len(q.body) + 1 {
				for _, mode := range []string{"streamed", "with a length", "with a key"} {
					check(q, offset, mode)
				}
			}
		}
		s.expect("GET", b+"/keys/a", "", 200, "1")
		s.expect("GET", b+":count", "", 200, "{\"count\":1}\n")
		if held := h.Receiving(); held != 0 {
			t.Errorf("%d bytes are still reserved", held)
		}
	})
}
