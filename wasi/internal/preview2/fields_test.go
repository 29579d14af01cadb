package preview2

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
)

// leakingGuest is a guest that keeps handles in order to fill the host's memory.
type leakingGuest struct {
	t    *testing.T
	s    *System
	kept []any
}

// largeField is small enough for several to fit into maxFieldBytes.
const largeField = maxFieldBytes / 4

// must ends the guest's goroutine at the limit, and fails the test after any other error.
func (g *leakingGuest) must(err error) {
	g.t.Helper()
	if err != nil && strings.Contains(err.Error(), "its header fields have more than") {
		runtime.Goexit()
	}
	if err != nil {
		g.t.Error(err)
	}
}

func (g *leakingGuest) large() *fields {
	f := newFields(g.s)
	g.must(f.add("a", []byte(strings.Repeat("x", largeField))))
	return f
}

// headers calls a message's method of that name, and keeps the result.
func (g *leakingGuest) headers(kind string, message any) *fields {
	method := reflect.ValueOf(httpFunctions["wasi:http/types"]["[method]"+kind+".headers"])
	out := method.Call([]reflect.Value{reflect.ValueOf(message)})
	err, _ := out[len(out)-1].Interface().(error)
	g.must(err)
	g.kept = append(g.kept, out[0].Interface())
	return out[0].Interface().(*fields)
}

// body keeps the handle of a body.
func (g *leakingGuest) body(b *outgoingBody) *outgoingBody {
	_, err := b.take()
	g.must(err)
	g.kept = append(g.kept, b)
	return b
}

func (g *leakingGuest) setLargePath(r *outgoingRequest) {
	g.must(r.setPath(new("/" + strings.Repeat("x", largeField))))
}

// fieldLeaks are sequences of calls after which a handle could refer to fields that are no longer counted.
var fieldLeaks = map[string]func(g *leakingGuest){
	"headers of a dropped response": func(g *leakingGuest) {
		r := newResponse(g.large())
		g.headers("outgoing-response", r)
		r.Drop()
	},
	"headers of a dropped request": func(g *leakingGuest) {
		r := newRequest(g.large())
		g.headers("outgoing-request", r)
		r.Drop()
	},
	"body of a dropped request": func(g *leakingGuest) {
		r := newRequest(g.large())
		g.setLargePath(r)
		g.body(&r.body)
		r.Drop()
	},
	"trailers of an unsent response": func(g *leakingGuest) {
		g.must(g.body(&newResponse(newFields(g.s)).body).finish(g.large()))
	},
	"trailers of a dropped response": func(g *leakingGuest) {
		r := newResponse(newFields(g.s))
		b := g.body(&r.body)
		r.Drop()
		g.must(b.finish(g.large()))
	},
	"body of a sent response": func(g *leakingGuest) {
		r := newResponse(g.large())
		b := g.body(&r.body)
		x := &exchange{s: g.s, w: httptest.NewRecorder(), finished: func() {}}
		g.must(errors.Join(x.set(variant{Value: r}), b.finish(g.large())))
	},
	"response to a sent request": func(g *leakingGuest) {
		r := ask(g.s, "POST", "a.example", "/")
		r.scheme, r.headers = new(variantText), g.large()
		b := g.body(&r.body)
		f, err := g.s.send(r, nil)
		g.must(err)
		g.must(b.finish(nil))
		response := respond(g.t, g.s, f).Value.(variant).Value.(*incomingResponse)
		_, err = io.ReadAll(response.body.in)
		g.must(err)
		g.kept = append(g.kept, f, response)
	},
	"path of a request with received headers": func(g *leakingGuest) {
		in := &incomingRequest{headers: g.s.received(nil)}
		r := newRequest(g.headers("incoming-request", in))
		g.kept = append(g.kept, r)
		g.setLargePath(r)
		g.headers("incoming-request", in).Drop()
	},
	"deleted fields": func(g *leakingGuest) {
		f := newFields(g.s)
		for i := range 4000 {
			g.must(f.add(strconv.Itoa(i), nil))
		}
		for i := range 4000 {
			g.must(f.remove(strconv.Itoa(i)))
		}
		g.kept = append(g.kept, f)
	},
}

func liveBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// Whatever handles a guest keeps, its header fields are either counted or freed.
func TestHandlesKeepNoUncountedFields(t *testing.T) {
	for name, hoard := range fieldLeaks {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { checkHoard(t, hoard) }) })
	}
}

func checkHoard(t *testing.T, hoard func(*leakingGuest)) {
	s, _ := piped(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, "a body")
	})
	g, before := &leakingGuest{t: t, s: s}, liveBytes()
	var guest sync.WaitGroup
	guest.Go(func() {
		for range 24 {
			hoard(g)
		}
	})
	guest.Wait()
	synctest.Wait()
	if held := liveBytes() - before; held > 3*maxFieldBytes {
		t.Errorf("%d bytes are held, and %d counted", held, s.fieldBytes)
	}
	runtime.KeepAlive(g)
}
