package httpapi

import (
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/manykv/manykv/internal/memory"
)

// Many clients send a whole body before they read the response. If the server closes the connection meanwhile, they see
// only a reset, and repeat the request. So a refusal is sent at once, for the clients that look, and then the rest of the
// body is discarded. That costs little, and the connection stays open for the next request.

const (
	// A connection is closed if the rest of its body exceeds discardBytes, or takes longer than discardTime.
	discardBytes = 256 << 20
	discardTime  = 30 * time.Second
	// discardBuffer is how much is read at a time.
	discardBuffer = 64 << 10
)

// prepareDiscard runs before a problem is sent, and reports whether discard must follow. HTTP/2 needs neither, because it
// can end a single stream.
func (c *request) prepareDiscard(p *Problem) bool {
	if c.r.ProtoMajor != 1 || c.r.Body == http.NoBody || p.Status == http.StatusRequestTimeout {
		return false
	}
	if c.r.ContentLength > discardBytes { // although only the rest counts
		c.w.Header().Set("Connection", "close")
	}
	return c.limits.EnableFullDuplex() == nil
}

// discard sends the response, and drops the rest of the body. If it cannot reach the end, it closes the connection, so that
// the rest is not taken for another request.
func (c *request) discard() {
	buffer := memory.Buffer(discardBuffer)[:discardBuffer]
	defer memory.Recycle(buffer)
	err := errors.Join(c.limits.Flush(), c.limits.SetReadDeadline(time.Now().Add(discardTime)))
	for n, total := 0, 0; err == nil && total <= discardBytes; total += n {
		n, err = c.r.Body.Read(buffer)
	}
	if !errors.Is(err, io.EOF) {
		panic(http.ErrAbortHandler)
	}
}
