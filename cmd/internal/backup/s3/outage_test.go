package s3

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// outage is how a server fails: with an error for new connections, or with a status.
type outage struct {
	dial   error
	status int
}

var outages = map[string]outage{
	"connections are refused": {dial: syscall.ECONNREFUSED},
	"the name is unknown":     {dial: &net.DNSError{IsNotFound: true}},
	"unavailable":             {status: 503},
	"a proxy times out":       {status: 408},
}

// start returns a server, and a function that makes it fail for some time.
func (o outage) start(t *testing.T) (s *server, b *Bucket, failFor func(time.Duration)) {
	s, b = start(t)
	var until atomic.Int64
	isDown := func() bool { return time.Now().UnixNano() < until.Load() }
	transport := b.http.Transport.(*http.Transport)
	transport.DisableKeepAlives = true
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if o.dial != nil && isDown() {
			return nil, o.dial
		}
		return s.dial(ctx, network, address)
	}
	s.fault = func(_ int, _ string, w http.ResponseWriter) bool {
		if o.status == 0 || !isDown() {
			return false
		}
		http.Error(w, "<!DOCTYPE html><title>Sorry</title>", o.status)
		return true
	}
	return s, b, func(d time.Duration) { until.Store(time.Now().Add(d).UnixNano()) }
}

func TestTransfersSurviveOutages(t *testing.T) {
	for name, o := range outages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, b, failFor := o.start(t)
				text := strings.Repeat("0123456789", 5)
				u, err := b.Create(t.Context(), "a")
				testkit.Must(t, err)
				defer u.Abort()
				failFor(20 * time.Second)
				_, err = io.WriteString(u, text)
				testkit.Must(t, err)
				synctest.Wait()
				failFor(9 * time.Minute)
				testkit.Must(t, u.Commit(t.Context()))

				found, err := b.Stat(t.Context(), "a")
				testkit.Must(t, err)
				failFor(9 * time.Minute)
				in, err := found.From(t.Context(), 1)
				testkit.Must(t, err)
				defer in.Close()
				if got, err := io.ReadAll(in); err != nil || string(got) != text[1:] {
					t.Errorf("got %q, %v, want %q", got, err, text[1:])
				}
			})
		})
	}
}

func TestAWrongEndpointFailsQuickly(t *testing.T) {
	for name, o := range outages {
		synctest.Test(t, func(t *testing.T) {
			_, b, failFor := o.start(t)
			failFor(15 * time.Second)
			if err := upload(t.Context(), b, "a", "text"); err == nil {
				t.Errorf("%s: the upload has waited for a server that never worked", name)
			}
		})
	}
}
