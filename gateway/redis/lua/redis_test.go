package lua_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/gateway/redis/realredis"
	"github.com/manykv/manykv/internal/testkit"
)

// redisServer is a real one, with which replies are compared.
type redisServer struct {
	conn net.Conn
	in   *bufio.Reader
}

func startRedis(t *testing.T) *redisServer {
	t.Helper()
	conn, err := net.Dial("tcp", realredis.Start(t))
	testkit.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return &redisServer{conn, bufio.NewReader(conn)}
}

// command returns the reply as it came.
func (r *redisServer) command(args ...[]byte) ([]byte, error) {
	var b bytes.Buffer
	fmt.Fprintf(&b, "*%d\r\n", len(args))
	for _, a := range args {
		fmt.Fprintf(&b, "$%d\r\n%s\r\n", len(a), a)
	}
	if _, err := r.conn.Write(b.Bytes()); err != nil {
		return nil, err
	}
	var raw bytes.Buffer
	err := r.copyReply(&raw)
	return raw.Bytes(), err
}

func (r *redisServer) copyReply(to *bytes.Buffer) error {
	line, err := r.in.ReadBytes('\n')
	if err != nil {
		return err
	}
	to.Write(line)
	n, _ := strconv.Atoi(strings.TrimSpace(string(line[1:])))
	switch line[0] {
	case '$', '=':
		if n >= 0 {
			_, err = io.CopyN(to, r.in, int64(n)+2)
		}
	case '%':
		n *= 2
		fallthrough
	case '*', '~':
		for ; n > 0 && err == nil; n-- {
			err = r.copyReply(to)
		}
	}
	return err
}
