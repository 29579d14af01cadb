package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/manykv/manykv/kv"
)

// Problem is the body of an error response: RFC 9457 with additional fields.
type Problem struct {
	Status int    `json:"status" doc:"The HTTP status."`
	Title  string `json:"title" doc:"The HTTP status in words."`
	Code   string `json:"code" doc:"The kind of error, for programs: see the table of errors in the manual."`
	Detail string `json:"detail" doc:"What was wrong, and what is allowed."`
	// For writes of several keys.
	Applied    *int      `json:"applied,omitempty" doc:"Of a batch: how many of its keys were applied. These are its first keys, except those in failed."`
	NotApplied *int      `json:"not_applied,omitempty" doc:"Of a batch: how many of its keys were not applied, including those that were never sent to a shard."`
	Unknown    *int      `json:"unknown,omitempty" doc:"Of a batch: how many of its keys may or may not have been applied."`
	Expired    int       `json:"expired,omitempty" doc:"Of set-many: how many keys were deleted because their pairs had already expired."`
	Unread     bool      `json:"unread,omitempty" doc:"Of set-many: the body was not read to its end. The remaining pairs are neither applied nor counted."`
	Failed     []Outcome `json:"failed,omitempty" doc:"Of a batch: the keys among the first ones that were not applied, or may not have been."`
	Results    []Result  `json:"results,omitempty" doc:"For a batch of swaps or increments that was sent: the result of each element."`
}

// Outcome says what happened to a key that may not have been written.
type Outcome struct {
	Key     string `json:"key"`
	Outcome string `json:"outcome" enum:"not applied,unknown"`
}

func (p *Problem) Error() string { return p.Detail }

func newProblem(status int, code, format string, args ...any) *Problem {
	return &Problem{Status: status, Title: http.StatusText(status), Code: code, Detail: fmt.Sprintf(format, args...)}
}

// kinds maps errors of the store to responses. Clients may retry after 503, but must read first after 504.
var kinds = map[kv.Code]struct {
	status int
	code   string
}{
	kv.CodeNoSuchStore:  {http.StatusNotFound, "no-such-bucket"},
	kv.CodeExists:       {http.StatusConflict, "exists"},
	kv.CodeAccessDenied: {http.StatusForbidden, "access-denied"},
	kv.CodeInvalid:      {http.StatusBadRequest, "invalid"},
	kv.CodeTooLarge:     {http.StatusRequestEntityTooLarge, "too-large"},
	kv.CodeBusy:         {http.StatusServiceUnavailable, "busy"},
	kv.CodeUnavailable:  {http.StatusServiceUnavailable, "unavailable"},
	kv.CodeNoSpace:      {http.StatusInsufficientStorage, "no-space"},
	kv.CodeConflict:     {http.StatusConflict, "conflict"},
	kv.CodeUnknown:      {http.StatusGatewayTimeout, "unknown"},
}

// class returns the error of package kv that a problem stands for.
func (p *Problem) class() error {
	for code, kind := range kinds {
		if kind.code == p.Code {
			return code.Err("")
		}
	}
	if p.Status == http.StatusUnauthorized {
		return kv.ErrAccessDenied
	}
	return kv.ErrInvalid
}

func problemOf(err error) *Problem {
	if own, ok := errors.AsType[*Problem](err); ok {
		return own
	}
	code := kv.CodeOf(err)
	kind := kinds[code]
	return newProblem(kind.status, kind.code, "%s", detailOf(code, err))
}

// withoutRetry returns the problem of a batch that must not be applied twice. Proxies and libraries repeat a request
// after 503, so one that was partly applied gets 424, unless it has an Idempotency-Key.
func (c *request) withoutRetry(p *Problem) *Problem {
	if p.Status == http.StatusServiceUnavailable && c.attempt == nil && *p.Applied+p.Expired+*p.Unknown > 0 {
		p.Status, p.Title = http.StatusFailedDependency, http.StatusText(http.StatusFailedDependency)
	}
	return p
}

// detailOf returns the text of an error without its class. Errors about a bucket's name need the class to make sense, so
// it turns them into sentences.
func detailOf(code kv.Code, err error) string {
	detail := kv.Detail(code.Err(""), err.Error())
	if detail == err.Error() {
		return detail
	}
	name, _ := strconv.QuotedPrefix(strings.TrimPrefix(detail, "bucket ")) // "" if there is none
	switch {
	case code == kv.CodeExists && name != "":
		return "bucket " + name + " already exists"
	case code != kv.CodeNoSuchStore:
		return detail
	case name == "":
		return "the bucket does not exist: " + detail
	case strings.HasPrefix(detail, name+" was "):
		return "bucket " + detail
	}
	return "bucket " + name + " does not exist"
}

// fail responds with an error. If the response has already begun, it closes the connection, so that the client does
// not mistake the response for complete.
func (c *request) fail(err error) {
	if c.begun {
		c.h.cfg.Logger.Debug("an HTTP response ended early", "client", c.r.RemoteAddr, "error", err)
		panic(http.ErrAbortHandler)
	}
	p := problemOf(err)
	if p.Status >= http.StatusInternalServerError && c.wantsEvents() {
		c.beginStream()
		(&watchResponse{c: c}).end(p)
		return
	}
	head := c.w.Header()
	head.Del("Etag")
	head["Cache-Control"] = noStore
	if p.Status == http.StatusServiceUnavailable {
		head.Set("Retry-After", "1")
	}
	discards := c.prepareDiscard(p)
	c.sendJSON(p.Status, "application/problem+json", p)
	if discards {
		c.discard()
	}
}

// sendJSON sends a value. Write errors are ignored: they mean that the client is gone.
func (c *request) sendJSON(status int, kind string, value any) {
	b, err := json.Marshal(value)
	if err != nil { // only a bug in our own types causes this
		panic(err)
	}
	b = append(b, '\n')
	c.w.Header().Set("Content-Length", strconv.Itoa(len(b))) // the response is complete even if the handler goes on
	c.begin(status, kind)
	_ = c.write(b)
}

// begin sends the header of a response with a content type.
func (c *request) begin(status int, kind string) {
	c.w.Header().Set("Content-Type", kind)
	c.w.WriteHeader(status)
	c.begun = true
}

// empty responds with a status and no body, unless there is an error, which it returns.
func (c *request) empty(status int, err error) error {
	if err == nil {
		c.w.WriteHeader(status)
	}
	return err
}

// ok responds with status 200 and a JSON value.
func (c *request) ok(value any) error {
	c.sendJSON(http.StatusOK, "application/json", value)
	return nil
}
