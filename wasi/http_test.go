package wasi

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// brokenWriter is the ResponseWriter of a client that has gone.
type brokenWriter struct{ http.ResponseWriter }

func (brokenWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestDiscardingEndsInAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &discardingWriter{ResponseWriter: brokenWriter{}}
		for _, want := range []error{nil, nil, io.ErrClosedPipe} {
			_, err := d.Write([]byte("x"))
			if flushed := d.FlushError(); !errors.Is(err, want) || !errors.Is(flushed, want) {
				t.Errorf("got %v and %v, want %v", err, flushed, want)
			}
			time.Sleep(discardTime / 2)
		}
	})
}

func TestAllowHTTP(t *testing.T) {
	allow := AllowHTTP("A.example", "b.example:80", "[::1]", "::2")
	for host, want := range map[string]bool{
		"a.example": true, "a.example:81": true, "b.example:80": true, "[::1]:80": true, "[::2]": true,
		"b.example": false, "b.example:81": false, "c.a.example": false, "[::3]": false,
	} {
		if got := allow(host) != nil; got != want {
			t.Errorf("%s: got %v, want %v", host, got, want)
		}
	}
}

func TestAllowHTTPReusesConnections(t *testing.T) {
	const parallel = 10
	var arrived sync.WaitGroup // all requests of a round are open at once
	var clients sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		clients.Store(r.RemoteAddr, true)
		arrived.Done()
		arrived.Wait()
		w.WriteHeader(http.StatusNoContent)
	}))
	defer server.Close()
	host := server.Listener.Addr().String()
	client := &http.Client{Transport: AllowHTTP(host)(host)}
	defer client.CloseIdleConnections()
	for range 3 {
		arrived.Add(parallel)
		var round sync.WaitGroup
		for range parallel {
			round.Go(func() {
				r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, server.URL, nil)
				resp, err := client.Transport.RoundTrip(r)
				if err != nil {
					t.Error(err)
					arrived.Done()
					return
				}
				_ = resp.Body.Close()
			})
		}
		round.Wait()
	}
	connections := 0
	for range clients.Range {
		connections++
	}
	if connections >= 2*parallel {
		t.Errorf("three rounds of %d requests used %d connections", parallel, connections)
	}
}
