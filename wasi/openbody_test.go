package wasi

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"github.com/tetratelabs/wazero/api"

	"github.com/manykv/manykv/internal/testkit"
)

// openBody returns a guest that claims to be written in a language. It sets a response, leaves its body open, and runs
// more code, in which function 0 drops a body, and address 4 has its handle.
func openBody(language string, more ...byte) []byte {
	const types = "wasi:http/types@0.2.0"
	m := moduleWriter{memory: true}
	m.importFunc(types, "[resource-drop]outgoing-body", m.typeOf(oneWord, nil))
	m.importFunc(types, "[constructor]fields", m.typeOf(nil, oneWord))
	m.importFunc(types, "[constructor]outgoing-response", m.typeOf(oneWord, oneWord))
	m.importFunc(types, "[method]outgoing-response.body", m.typeOf(words(2), nil))
	m.importFunc(types, "[static]response-outparam.set", m.typeOf(slices.Concat(words(4), []api.ValueType{i64}, words(4)), nil))
	zero := []byte{opI32Const, 0}
	code := slices.Concat(
		[]byte{opCall, 1, opCall, 2, opLocalTee, 0}, zero, []byte{opCall, 3}, // the response replaces the request
		[]byte{opLocalGet, 1}, zero, []byte{opLocalGet, 0}, zero, []byte{0x42, 0}, slices.Repeat(zero, 4), []byte{opCall, 4},
		more)
	m.export("wasi:http/incoming-handler@0.2.0#handle", coreFunc, m.define(m.typeOf(words(2), nil), body(code)))
	m.export(memoryName, coreMemory, 0)
	return append(m.bytes(), section(coreCustomSection, named("producers", 1), named("language", 1), named(language), named("1"))...)
}

// A handler in Go completes its response by returning, unless it has failed or dropped the body.
func TestBodyThatIsLeftOpen(t *testing.T) {
	h := openHost(t, Config{})
	for what, c := range map[string]struct {
		binary   []byte
		complete bool
	}{
		"Go":               {openBody("Go"), true},
		"Go that panics":   {openBody("Go", opUnreachable), false},
		"Go that drops it": {openBody("Go", opI32Const, 4, 0x28, 2, 0, opCall, 0), false},
		"another language": {openBody("Rust"), false},
	} {
		in, err := compile(t, h, c.binary).Instantiate(t.Context(), Process{})
		testkit.Must(t, err)
		sent, err := in.Answer(t.Context(), httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
		if (sent == ResponseComplete) != c.complete || (err == nil) != c.complete {
			t.Errorf("%s: progress %d, %v; want complete: %v", what, sent, err, c.complete)
		}
		testkit.Must(t, in.Close(t.Context()))
	}
}
