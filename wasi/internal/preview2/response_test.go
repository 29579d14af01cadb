package preview2

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// What the client receives depends on how far the guest got.
func TestResponses(t *testing.T) {
	for _, c := range []struct {
		name   string
		status uint16
		do     func(b *outgoingBody) error // after the response was set; nil: it has no body
		begun  bool
		fails  bool
		answer int // the status that the client should get instead
	}{
		{name: "no body", status: 204, begun: true},
		{name: "an empty body", status: 200, begun: true, do: func(b *outgoingBody) error { return b.finish(nil) }},
		{name: "a body without an end", status: 200, begun: true, fails: true, do: func(b *outgoingBody) error { return b.out.write([]byte("x")) }},
		{name: "a body without a beginning", status: 200, fails: true, do: func(*outgoingBody) error { return nil }},
		{name: "an error status, then a failure", status: 500, fails: true, answer: 500, do: func(*outgoingBody) error { return nil }},
	} {
		w := newWorld(t, time.Minute)
		recorder := httptest.NewRecorder()
		x := &exchange{s: w.s, w: recorder, finished: func() {}}
		r := newResponse(&fields{s: w.s, h: http.Header{"X": {"y"}}})
		r.status = c.status
		var body *outgoingBody
		var err error
		if c.do != nil {
			body, err = r.body.take()
		}
		if err = errors.Join(err, x.set(variant{Value: r})); err == nil && c.do != nil {
			err = c.do(body)
		}
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		begun, err := x.result()
		answer := 0
		if s, ok := errors.AsType[*StatusError](err); ok {
			answer = s.Status
		}
		if begun != c.begun || (err != nil) != c.fails || answer != c.answer {
			t.Errorf("%s: begun %v, %v", c.name, begun, err)
		}
		if begun && (recorder.Code != int(c.status) || recorder.Header().Get("X") != "y") {
			t.Errorf("%s: the client got %d, %v", c.name, recorder.Code, recorder.Header())
		}
	}
}

// A client sees the head of an event stream before its first event.
func TestHeadWhileTheGuestWaits(t *testing.T) {
	for status, sent := range map[uint16]bool{200: true, 500: false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, time.Minute)
			recorder := httptest.NewRecorder()
			x := &exchange{s: w.s, w: recorder, finished: func() {}}
			r := newResponse(&fields{s: w.s, h: http.Header{}})
			if err := errors.Join(r.setStatus(status), x.set(variant{Value: r}), w.s.wait(&pollable{at: time.Now().Add(time.Millisecond)})); err != nil {
				t.Fatal(err)
			}
			if recorder.Flushed != sent {
				t.Errorf("%d: flushed %v, want %v", status, recorder.Flushed, sent)
			}
		})
	}
}
