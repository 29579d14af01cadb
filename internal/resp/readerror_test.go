package resp

import (
	"errors"
	"io"
	"slices"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

func TestAReadErrorYieldsNoPartialCommand(t *testing.T) {
	data := []byte(encode("SET", "a", "12345") + "DEL abc def\r\n" + encode("GET", "a"))
	want := []string{`["SET" "a" "12345"]`, `["DEL" "abc" "def"]`, `["GET" "a"]`}
	for fault := range testkit.Faults(len(data)) {
		got, err := readAll(newReader(fault.Reader(data), true))
		if err == io.EOF || !slices.Equal(got, want[:len(got)]) {
			t.Fatalf("%v: got %q, %v", fault, got, err)
		}
	}
}

func TestAReadErrorYieldsNoPartialReply(t *testing.T) {
	for _, reply := range []string{
		"+OK\r\n", ":123\r\n", "-ERR no\r\n", "$3\r\nabc\r\n", "$8\r\ntoo long\r\n", "*2\r\n:12\r\n*1\r\n$1\r\na\r\n",
	} {
		for fault := range testkit.Faults(len(reply) - 1) {
			conn := struct {
				io.Reader
				io.Writer
			}{fault.Reader([]byte(reply)), io.Discard}
			got, err := NewConn(conn, 4).Receive()
			if _, refused := errors.AsType[Error](err); err == nil || refused {
				t.Fatalf("%q, %v: got %v, %v, want an error of the connection", reply, fault, got, err)
			}
		}
	}
}
