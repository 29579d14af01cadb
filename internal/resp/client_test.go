package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAddressesAreThoseOfOtherPrograms(t *testing.T) {
	for _, c := range []struct{ text, shown, user, password string }{
		{"redis://h", "redis://h:6379/0", "", ""},
		{"redis://:se%40cret@10.0.0.1:7000/3", "redis://10.0.0.1:7000/3", "", "se@cret"},
		{"rediss://ann:secret@[::1]/", "rediss://[::1]:6379/0", "ann", "secret"},
	} {
		got, err := ParseURL(c.text)
		if err != nil || got.String() != c.shown || got.User != c.user || got.Password != c.password || (got.TLS != nil) != strings.HasPrefix(c.text, "rediss") {
			t.Errorf("%s: got %+v, %v, want %+v", c.text, got, err, c)
		}
	}
	for _, wrong := range []string{"", "h:6379", "http://:secret@h", "redis://", "redis://:secret@h/x", "redis://:secret@h/-1", "redis://:secret@h?db=3", "redis://:secret@h:port", "redis://:sec ret%@h"} {
		if got, err := ParseURL(wrong); err == nil || !strings.Contains(err.Error(), "want ") || strings.Contains(err.Error(), "sec") {
			t.Errorf("%q: got %+v, %v, want an error that says what is allowed, without the password", wrong, got, err)
		}
	}
}

// reading returns a connection with these bytes to read.
func reading(r io.Reader) *Conn {
	return &Conn{r: bufio.NewReaderSize(r, bufferSize), w: bufio.NewWriter(io.Discard), maxString: 10}
}

func TestAnswersAreRead(t *testing.T) {
	for _, c := range []struct {
		text string
		want any
		says string // of the error
	}{
		{"+OK\r\n", "OK", ""},
		{":-2\r\n", int64(-2), ""},
		{"$3\r\na\r\n\r\n", []byte("a\r\n"), ""},
		{"$11\r\n01234567890\r\n", TooLarge(11), ""},
		{"$-1\r\n", nil, ""},
		{"*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk\r\n", []any{[]byte("0"), []any{[]byte("k")}}, ""},
		{"-WRONGTYPE of key\r\n", nil, "WRONGTYPE of key"},
		{"HTTP/1.1 400 Bad Request\r\n", nil, "which is not a Redis reply"},
		{"$-2\r\n", nil, "which is not a reply to this command"},
		{"*1\r\n*1\r\n*1\r\n:1\r\n", nil, "which is not a reply to this command"},
		{"*2\r\n-ERR x\r\n:1\r\n", nil, "in a list: ERR x"},
		{"*1048577\r\n", nil, "which is not a reply to this command"},
		{"\r\n", nil, "an empty line"},
		{"$1\r\nab\r\n", nil, "want the end of the line"},
		{"$5\r\nab", nil, "unexpected EOF"},
		{"+OK", nil, "unexpected EOF"},
		{strings.Repeat("x", bufferSize+1), nil, "without an end of the line"},
	} {
		got, err := reading(strings.NewReader(c.text)).Receive()
		if !reflect.DeepEqual(got, c.want) || (err != nil) != (c.says != "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%.40q: got %v, %v, want %v, %q", c.text, got, err, c.want, c.says)
		}
	}
}

func TestAnAnnouncedLengthTakesNoMemory(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	c := reading(strings.NewReader("*1000000\r\n$9\r\n"))
	c.maxString = 1 << 40
	if _, err := c.Receive(); err == nil || !strings.Contains(err.Error(), "unexpected EOF") {
		t.Errorf("an array: got %v", err)
	}
	c = reading(strings.NewReader("$1000000000000\r\nx"))
	c.maxString = 1 << 40
	if _, err := c.Receive(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a string: got %v", err)
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 1<<20 {
		t.Errorf("got %d KiB allocated for a few bytes", used>>10)
	}
}

// TestAConnectionAuthenticatesAndWaitsNoLongerThanItsTimeout: the server answers only its first client.
func TestAConnectionAuthenticatesAndWaitsNoLongerThanItsTimeout(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer func() { _ = l.Close() }()
	const want = "*3\r\n$4\r\nAUTH\r\n$3\r\nann\r\n$6\r\nsecret\r\n" + "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n"
	heard := make(chan string, 1)
	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		_, _ = fmt.Fprint(conn, "+OK\r\n+OK\r\n")
		got := make([]byte, len(want))
		_, _ = io.ReadFull(conn, got)
		heard <- string(got)
		_, _ = io.Copy(io.Discard, conn)
		_ = conn.Close()
	}()
	c, err := Dial(t.Context(), Server{Addr: l.Addr().String(), User: "ann", Password: "secret", Database: 3, Timeout: time.Minute}, 10)
	testkit.Must(t, err)
	defer c.Close()
	if got := <-heard; got != want {
		t.Errorf("the server got %q, want %q", got, want)
	}
	_, err = Dial(t.Context(), Server{Addr: l.Addr().String(), Database: 3, Timeout: 100 * time.Millisecond}, 10)
	if late, ok := errors.AsType[net.Error](err); !ok || !late.Timeout() {
		t.Errorf("got %v, want a time-out", err)
	}
}

// FuzzAnswers: whatever a server sends, reading ends, and strings are within the limit.
func FuzzAnswers(f *testing.F) {
	f.Add([]byte("*2\r\n$1\r\n0\r\n*1\r\n$1\r\nk\r\n:5\r\n-ERR x\r\n$-1\r\n"))
	f.Fuzz(func(t *testing.T, sent []byte) {
		c := reading(bytes.NewReader(sent))
		for {
			got, err := c.Receive()
			if text, ok := got.([]byte); ok && int64(len(text)) > c.maxString {
				t.Fatalf("got %d bytes, want at most %d", len(text), c.maxString)
			}
			if err != nil && !errors.As(err, new(Error)) {
				return
			}
		}
	})
}
