package web

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

// openAnswer serves testdata/answer.c, which answers through wasi:http.
func openAnswer(t *testing.T, edit func(c *Config)) *site {
	t.Helper()
	binary, err := os.ReadFile("testdata/answer.wasm")
	testkit.Must(t, err)
	return openGuest(t, binary, edit)
}

func TestAnswers(t *testing.T) {
	s := openAnswer(t, nil)
	for _, c := range []struct {
		method, path, body string
		status             int
		want               string
	}{
		{"GET", "/unread", "", 200, "answer"},
		{"HEAD", "/unread", "", 200, ""},
		{"POST", "/unread", "a body", 200, "answer"},
		{"POST", "/echo", strings.Repeat("large", 200_000), 200, strings.Repeat("large", 200_000)},
		{"GET", "/empty", "", 204, ""},
		{"GET", "/trap", "", 200, "answer"},
	} {
		resp, body, err := s.ask(c.method, c.path, c.body)
		if err != nil || resp.StatusCode != c.status || body != c.want {
			t.Errorf("%s %s: %v, %+v, %.100q; want %d and %.100q\n%s", c.method, c.path, err, resp, body, c.status, c.want, s.logged())
		}
	}
	if _, body, err := s.ask("GET", "/begun", ""); err == nil {
		t.Errorf("/begun: %q, want a cut connection", body)
	}
}

// A guest's output arrives while the guest waits for something else, even without a flush.
func TestAnswerArrivesWhileGuestWaits(t *testing.T) {
	s := openAnswer(t, nil)
	body, client := io.Pipe()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = client.Close() }) // net/http waits for it
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.server.URL+"/ping", body)
	testkit.Must(t, err)
	resp, err := s.client.Do(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	answer := make([]byte, 6)
	_, err = io.ReadFull(resp.Body, answer)
	testkit.Must(t, err)
	_, err = io.WriteString(client, " to this")
	testkit.Must(t, err)
	testkit.Must(t, client.Close())
	if rest, err := io.ReadAll(resp.Body); err != nil || string(answer)+string(rest) != "answer to this" {
		t.Errorf("%q, %q, %v", answer, rest, err)
	}
}

// The unread part of a request's body is never mistaken for the next request.
func TestUnreadBody(t *testing.T) {
	t.Parallel()
	s := openAnswer(t, nil)
	const next = "GET /echo HTTP/1.1\r\nHost: a\r\n\r\n"
	for name, c := range map[string]struct {
		size  int
		first string // what the client sends of the body at once
		later string
	}{
		"late":  {len(next), "", next},
		"large": {1 << 20, strings.Repeat(" ", 1<<20-len(next)) + next, ""},
	} {
		t.Run(name, func(t *testing.T) {
			conn, err := net.Dial("tcp", s.server.Listener.Addr().String())
			testkit.Must(t, err)
			defer conn.Close()
			go func() {
				_, _ = fmt.Fprintf(conn, "POST /unread HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", c.size, c.first)
			}()
			r := bufio.NewReader(conn)
			resp, err := http.ReadResponse(r, nil)
			testkit.Must(t, err)
			if body, err := io.ReadAll(resp.Body); err != nil || string(body) != "answer" {
				t.Fatalf("%q, %v", body, err)
			}
			testkit.Must(t, conn.SetDeadline(time.Now().Add(2*time.Second)))
			_, _ = io.WriteString(conn, c.later)
			if resp, err := http.ReadResponse(r, nil); err == nil {
				t.Errorf("the body was answered as a request: %+v", resp)
			}
		})
	}
}

// A body of unknown length may turn out to be too large while the guest is responding.
func TestTooLargeBodies(t *testing.T) {
	s := openAnswer(t, func(c *Config) { c.BodyBytes = 1000 })
	body := strings.Repeat("x", 2000)
	if resp, text, err := s.ask("POST", "/echo", body); err != nil || resp.StatusCode != http.StatusRequestEntityTooLarge {
		t.Errorf("%v, %+v, %q", err, resp, text)
	}
	for range 10 {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, s.server.URL+"/echo", io.MultiReader(strings.NewReader(body)))
		testkit.Must(t, err)
		resp, err := s.client.Do(r)
		testkit.Must(t, err)
		got, err := io.ReadAll(resp.Body)
		testkit.Must(t, resp.Body.Close())
		if err != nil || len(got) > 1000 {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
	s.logs("setting=BodyBytes")
}

// CGI programs can send requests, too, if allowed.
func TestProgramSendsRequests(t *testing.T) {
	binary, err := os.ReadFile("testdata/sender.wasm")
	testkit.Must(t, err)
	for _, allowed := range []bool{true, false} {
		var o other
		s := openGuest(t, binary, func(c *Config) {
			c.HTTP = func(host string) http.RoundTripper {
				if allowed && host == "a.example" {
					return &o
				}
				return nil
			}
		})
		want := map[bool]int{true: http.StatusNoContent, false: http.StatusForbidden}[allowed]
		if resp, _, err := s.ask("GET", "/", ""); err != nil || resp.StatusCode != want {
			t.Errorf("%v, %+v, want %d\n%s", err, resp, want, s.logged())
		}
	}
}
