package httpapi_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
)

// BenchmarkGet reads one key repeatedly over one connection.
func BenchmarkGet(b *testing.B) {
	s, path := withBucket(b)
	s.expect("PUT", path+"/keys/k", strings.Repeat("v", 100), http.StatusNoContent, "")
	request := fmt.Sprintf("GET %s/keys/k HTTP/1.1\r\nHost: localhost\r\nUser-Agent: benchmark\r\n\r\n", path)
	b.RunParallel(func(pb *testing.PB) {
		c, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		testkit.Must(b, err)
		defer c.Close()
		in := bufio.NewReader(c)
		for pb.Next() {
			_, err := io.WriteString(c, request)
			testkit.Must(b, err)
			answer, err := http.ReadResponse(in, nil)
			testkit.Must(b, err)
			if n, err := io.Copy(io.Discard, answer.Body); n != 100 || err != nil {
				b.Errorf("got %s and %d bytes (%v), want 100", answer.Status, n, err)
			}
		}
	})
}
