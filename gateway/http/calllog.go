package httpapi

import (
	"errors"
	"time"

	"github.com/manykv/manykv/coordinator/calllog"
)

// noteCall records the duration of a call of the store. Calls of one request may be concurrent.
func (c *request) noteCall(began time.Time) {
	took := int64(time.Since(began))
	for known := c.slowest.Load(); took > known && !c.slowest.CompareAndSwap(known, took); {
		known = c.slowest.Load()
	}
}

// logCall logs a request that was slow or refused.
func (c *request) logCall(began time.Time, err error) {
	took := time.Since(began)
	if c.long { // its client decides how long all of it takes
		took = time.Duration(c.slowest.Load())
	}
	class := err
	if p, ok := errors.AsType[*Problem](err); ok {
		class = p.class()
	}
	refused := calllog.IsRefusal(class)
	if !c.h.cfg.Calls.Wants(c.r.Context(), took, refused) {
		return
	}
	at, _ := locate(c.r.URL.EscapedPath()) // an overloaded node has not parsed it
	call := calllog.Call{Operation: c.r.Method, Bucket: at.bucket, Address: c.r.RemoteAddr, Took: took}
	if c.operation != nil {
		call.Operation = c.operation.id
	}
	if c.access != nil {
		call.User = c.access.User()
	}
	if c.key != "" {
		handle, _ := c.h.names.Known(c.bucket)
		call.Shards = calllog.ShardsOf(c.h.cfg.Store.Map(), handle, []string{c.key})
	}
	if refused { // other errors may quote the request
		call.Err = err
	}
	c.h.cfg.Calls.Write(c.r.Context(), call)
}
