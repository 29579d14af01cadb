package wasi

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// StarlingMonkey, the engine of JavaScript components, aborts when a write to the response's body fails, whatever the
// error. The script cannot catch that, and its waitUntil work is lost. So such guests are not told at once that their
// client has gone: their response is discarded instead.

// abortsOnWriteErrors reports whether a guest contains that engine.
func abortsOnWriteErrors(binary []byte) bool { return bytes.Contains(binary, []byte("StarlingMonkey")) }

// discardTime is how long writes seem to succeed after one has failed. It is the default time limit of a request. Under
// a longer limit, it keeps endless streams without a client from occupying all instances.
const discardTime = 30 * time.Second

// discardingWriter is a ResponseWriter that hides the failure of its connection for discardTime.
type discardingWriter struct {
	http.ResponseWriter
	err    error     // the first failure
	failed time.Time // when it happened
}

// Write sends or discards a part of the body.
func (d *discardingWriter) Write(b []byte) (int, error) {
	err := d.try(func() error {
		_, err := d.ResponseWriter.Write(b)
		return err
	})
	if err != nil {
		return 0, err
	}
	return len(b), nil
}

// FlushError sends or discards everything written so far.
func (d *discardingWriter) FlushError() error {
	return d.try(http.NewResponseController(d.ResponseWriter).Flush)
}

// try calls send unless the connection has failed, and returns the error for the guest.
func (d *discardingWriter) try(send func() error) error {
	if d.err == nil {
		err := send()
		if err == nil || errors.Is(err, http.ErrBodyNotAllowed) || errors.Is(err, http.ErrContentLength) {
			return err // the connection works
		}
		d.err = fmt.Errorf("the client did not receive the response: %w", err)
		d.failed = time.Now()
	}
	if time.Since(d.failed) < discardTime {
		return nil
	}
	return d.err
}
