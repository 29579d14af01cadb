package web

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/textproto"
	"strconv"
	"strings"
	"sync"
)

// response receives a guest's standard output: header lines, an empty line and a body,
// which it streams to the client.
type response struct {
	w http.ResponseWriter
	// finished is called when the guest has written exactly the Content-Length that it declared. Without one, the
	// response ends with the program.
	finished func()

	// mu is needed because a stopped guest may still be writing.
	mu    sync.Mutex
	head  bytes.Buffer // buffered until it is complete
	line  int          // start of its last, incomplete line
	begun bool         // whether the header has been sent
	left  int64        // the rest of the declared Content-Length; negative if there is none, or the guest has exceeded it
	err   error        // the first error; further writes fail
}

var errEnded = errors.New("the request has ended")

// end makes further writes fail and returns the first error. It waits for a write in progress, which is limited by the
// connection's deadline.
func (o *response) end() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	err := o.err
	o.err = cmp.Or(err, errEnded)
	return err
}

// Write processes the next bytes.
func (o *response) Write(b []byte) (n int, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err == nil {
		n, o.err = o.write(b)
	}
	if o.err == nil && o.begun && o.left == 0 {
		o.finished()
	}
	return n, o.err
}

func (o *response) write(b []byte) (int, error) {
	if o.begun {
		return o.pass(b)
	}
	taken := min(len(b), maxHeaderBytes-o.head.Len())
	o.head.Write(b[:taken])
	end := o.headEnd()
	switch {
	case end < 0 && taken < len(b):
		return 0, fmt.Errorf("the response's header is larger than %d bytes", maxHeaderBytes)
	case end < 0:
		return len(b), nil
	}
	if err := o.begin(o.head.Bytes()[:end]); err != nil {
		return 0, err
	}
	if _, err := o.pass(o.head.Bytes()[end:]); err != nil {
		return 0, err
	}
	if _, err := o.pass(b[taken:]); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (o *response) pass(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	o.left -= int64(len(b))
	n, err := o.w.Write(b)
	if errors.Is(err, http.ErrBodyNotAllowed) { // the answer to a HEAD, for example: pretend success
		return len(b), nil
	}
	return n, err
}

// headEnd returns the start of the body, or -1 if the header is incomplete.
func (o *response) headEnd() int {
	for {
		rest := o.head.Bytes()[o.line:]
		n := bytes.IndexByte(rest, '\n')
		if n < 0 {
			return -1
		}
		o.line += n + 1
		if n == 0 || n == 1 && rest[0] == '\r' {
			return o.line
		}
	}
}

// hopByHop has headers that the server sets itself, because they describe the connection or the length.
var hopByHop = []string{"Connection", "Content-Length", "Keep-Alive", "Proxy-Connection", "Te", "Trailer", "Transfer-Encoding", "Upgrade"}

// begin sends the header.
func (o *response) begin(head []byte) error {
	h, err := textproto.NewReader(bufio.NewReader(bytes.NewReader(head))).ReadMIMEHeader()
	if err != nil {
		return fmt.Errorf("the response's header: %w", err)
	}
	status, err := statusOf(h)
	if err != nil {
		return err
	}
	o.left = contentLength(http.Header(h))
	h.Del("Status")
	for _, name := range hopByHop {
		h.Del(name)
	}
	maps.Copy(o.w.Header(), h)
	o.begun = true
	o.w.WriteHeader(status)
	return nil
}

// statusOf returns the status code that a header specifies or implies.
func statusOf(h textproto.MIMEHeader) (int, error) {
	text := h.Get("Status")
	switch {
	case text != "":
		code, _, _ := strings.Cut(text, " ")
		n, err := strconv.Atoi(code)
		if err != nil || n < 200 || n > 599 {
			return 0, fmt.Errorf("the response has status %q, want 200 to 599", text)
		}
		return n, nil
	case h.Get("Location") != "":
		return http.StatusFound, nil
	case h.Get("Content-Type") == "":
		return 0, errors.New("the response has neither Content-Type, Status nor Location")
	}
	return http.StatusOK, nil
}

// lines logs its input, line by line.
type lines struct {
	log func(line string)

	mu     sync.Mutex // a guest that was stopped may still be writing
	rest   []byte
	logged int // lines
}

// maxLine limits the length of a logged line, and maxLines the number of logged lines per request and stream.
const (
	maxLine  = 4 << 10
	maxLines = 100
)

// Write processes the next bytes.
func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for rest := b; len(rest) > 0; {
		line, after, ended := bytes.Cut(rest, []byte("\n"))
		l.rest = append(l.rest, line[:min(len(line), maxLine-len(l.rest))]...)
		if ended {
			l.flush()
		}
		rest = after
	}
	return len(b), nil
}

func (l *lines) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.flush()
}

func (l *lines) flush() {
	if len(l.rest) == 0 {
		return
	}
	l.logged++
	switch {
	case l.logged < maxLines:
		l.log(string(l.rest))
	case l.logged == maxLines:
		l.log(fmt.Sprintf("further lines are omitted: the limit is %d per request", maxLines))
	}
	l.rest = l.rest[:0]
}
