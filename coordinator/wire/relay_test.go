package wire

import (
	"bytes"
	"errors"
	"testing"

	"github.com/manykv/manykv/internal/codec"
)

const goldenRelay = "01 02 6e32 12 01"

func TestRelayRequest(t *testing.T) {
	r := RelayRequest{Node: "n2", Method: MethodCheck, Request: []byte{Version}}
	if got := r.Append(nil); !bytes.Equal(got, golden(t, goldenRelay)) {
		t.Errorf("got %x, want %s", got, goldenRelay)
	}
	r.Request = make([]byte, maxRelayBytes)
	if _, err := DecodeRelayRequest(r.Append(nil)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("an oversized request: got %v, want %v", err, codec.ErrMalformed)
	}
}

func FuzzRelayRequest(f *testing.F) {
	f.Add(golden(f, goldenRelay))
	f.Fuzz(func(t *testing.T, b []byte) {
		readsAgain(t, b, DecodeRelayRequest, func(r RelayRequest) []byte { return r.Append(nil) })
	})
}
