package backup

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// Some servers have no conditions for multipart uploads, so even a large segment must not be one.
func TestASegmentIsOneConditionalPut(t *testing.T) {
	var received atomic.Int64
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodHead:
			w.WriteHeader(http.StatusNotFound)
		case r.Method == http.MethodGet:
			fmt.Fprint(w, "<ListBucketResult/>")
		case r.Method == http.MethodPut && r.Header.Get("If-None-Match") == "*":
			n, _ := io.Copy(io.Discard, r.Body)
			received.Store(n)
		default:
			w.WriteHeader(http.StatusMethodNotAllowed)
		}
	}))
	defer s.Close()
	awsEnvironment(t, s.URL)
	p := place(t, "s3://b/prod/")
	defer p.Close()
	testkit.Must(t, p.write(t.Context(), segmentName(1), &Manifest{}, func(w io.Writer) error {
		return incompressible(w, 9)
	}))
	if got := received.Load(); got < 9<<20 {
		t.Errorf("the request had %d bytes, want all 9 MiB", got)
	}
}
