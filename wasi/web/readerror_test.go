package web

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorYieldsNoPartialBody(t *testing.T) {
	data := []byte("a body")
	for fault := range testkit.Faults(len(data)) {
		w := httptest.NewRecorder()
		in := &countedReader{r: fault.Reader(data), all: new(atomic.Int64), maxBytes: 100}
		if got, ok := new(Handler).body(w, in); ok || w.Code != http.StatusBadRequest {
			t.Errorf("%v: got %q and the status %d", fault, got, w.Code)
		}
	}
}
