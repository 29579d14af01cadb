package peer

import (
	"reflect"
	"testing"

	"github.com/manykv/manykv/coordinator/wire"
	"github.com/manykv/manykv/transport/certs"
)

const goldenRelayedCall = "\x01\x15manykv://c/client/ann\x03h:1\x01\x02n2\x12\x01"

func TestRelayedCallGolden(t *testing.T) {
	want := RelayedCall{
		Caller: certs.Identity{Cluster: "c", Role: certs.RoleClient, Name: "ann"}, Addr: "h:1",
		Call: wire.RelayRequest{Node: "n2", Method: wire.MethodCheck, Request: []byte{wire.Version}},
	}
	if got, err := DecodeRelayedCall([]byte(goldenRelayedCall)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

func FuzzRelayedCall(f *testing.F) {
	f.Add([]byte(goldenRelayedCall))
	f.Fuzz(func(t *testing.T, b []byte) {
		r, err := DecodeRelayedCall(b)
		if err != nil {
			return
		}
		if again, err := DecodeRelayedCall(r.Append(nil)); err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("got %+v, %v, want %+v", again, err, r)
		}
	})
}
