package workload

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/kv"
)

// redisNode is a Redis client of one node, with a connection of its own. Only one goroutine at a
// time may use it.
type redisNode struct {
	addr     string
	database string // the number to SELECT

	conn net.Conn // nil: the next call connects
	in   *bufio.Reader

	calls    int    // number of calls so far; every other one is a script
	compares bool   // the next swap compares with expected by a script, and not by WATCH
	expected string // the value that was read for that swap; empty if the key was missing
}

// redisError is an error reply.
type redisError string

func (e redisError) Error() string { return string(e) }

// errInvalidReply is returned for a reply that Redis would not send.
var errInvalidReply = errors.New("not a valid Redis reply")

// do sends commands in a pipeline and returns their replies: nil, string, int64, redisError or []any. It fails
// with kv.ErrUnavailable if nothing was sent, and otherwise with kv.ErrUnknown and the replies so far.
func (n *redisNode) do(ctx context.Context, commands ...[]string) (answers []any, err error) {
	if n.conn == nil {
		if err := n.dial(ctx); err != nil {
			return nil, fmt.Errorf("%w: connect: %w", kv.ErrUnavailable, err)
		}
	}
	conn := n.conn
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })
	defer func() {
		if !stop() && err == nil { // the deadline is set, or will be
			err = n.close()
		}
	}()
	var sent []byte
	for _, words := range commands {
		sent = fmt.Appendf(sent, "*%d\r\n", len(words))
		for _, word := range words {
			sent = fmt.Appendf(sent, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	_, err = conn.Write(sent)
	for len(answers) < len(commands) && err == nil {
		var a any
		if a, err = readRedis(n.in); err == nil {
			answers = append(answers, a)
		}
	}
	if err != nil && !errors.Is(err, errInvalidReply) {
		err = fmt.Errorf("%w: %w", kv.ErrUnknown, err)
	}
	if err != nil {
		err = errors.Join(err, n.close())
	}
	return answers, err
}

func (n *redisNode) dial(ctx context.Context) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", n.addr)
	if err != nil {
		return err
	}
	n.conn, n.in = conn, bufio.NewReader(conn)
	answers, err := n.do(ctx, []string{"SELECT", n.database})
	if err != nil {
		return err
	}
	if refused, ok := answers[0].(redisError); ok {
		return errors.Join(refused, n.close())
	}
	if n.conn == nil { // ctx ended as the reply arrived
		return context.Cause(ctx)
	}
	return nil
}

func (n *redisNode) close() error {
	if n.conn == nil {
		return nil
	}
	err := n.conn.Close()
	n.conn = nil
	return err
}

// readRedis reads a reply in version 2 of the protocol.
func readRedis(r *bufio.Reader) (any, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return nil, err
	}
	line = strings.TrimSuffix(line, "\r\n")
	if line == "" {
		return nil, errInvalidReply
	}
	kind, text := line[0], line[1:]
	switch kind {
	case '+':
		return text, nil
	case '-':
		return redisError(text), nil
	}
	number, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return nil, fmt.Errorf("%w: %q", errInvalidReply, line)
	}
	switch {
	case kind == ':':
		return number, nil
	case number == -1 && (kind == '$' || kind == '*'):
		return nil, nil
	case kind == '$' && number >= 0:
		value := make([]byte, number+2)
		if _, err := io.ReadFull(r, value); err != nil {
			return nil, err
		}
		return string(value[:number]), nil
	case kind == '*' && number >= 0:
		all := make([]any, number)
		for i := range all {
			if all[i], err = readRedis(r); err != nil {
				return nil, err
			}
		}
		return all, nil
	}
	return nil, fmt.Errorf("%w: %q", errInvalidReply, line)
}

// meaning returns the corresponding error of package kv.
func (e redisError) meaning() error {
	for _, word := range []string{"TRYAGAIN", "OOM", "LOADING", "EXECABORT"} {
		if strings.HasPrefix(string(e), word) {
			return fmt.Errorf("%w: %w", kv.ErrUnavailable, e)
		}
	}
	if strings.Contains(string(e), "may or may not have been applied") {
		return fmt.Errorf("%w: %w", kv.ErrUnknown, e)
	}
	return e
}

// RedisDatabases maps the Redis databases that tasks select to their buckets.
const RedisDatabases = "0=registers,1=redis,2=pipelines"
