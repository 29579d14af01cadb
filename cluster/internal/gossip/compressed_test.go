package gossip

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// recorder keeps the last packet that memberlist sends.
type recorder struct {
	*memberlist.MockTransport
	sent []byte
}

func (r *recorder) WriteToAddress(b []byte, _ memberlist.Address) (time.Time, error) {
	r.sent = bytes.Clone(b)
	return time.Now(), nil
}

func TestCompressedPacketsOfMemberlistAreRecognised(t *testing.T) {
	key, other := bytes.Repeat([]byte{1}, 32), make([]byte, 32)
	for _, compress := range []bool{false, true} {
		out := &recorder{MockTransport: new(memberlist.MockNetwork).NewTransport("n1")}
		s := memberlist.DefaultLANConfig()
		s.Transport = out
		s.SecretKey = key
		s.Label = "cluster"
		s.EnableCompression = compress
		s.LogOutput = io.Discard
		list, err := memberlist.Create(s)
		if err != nil {
			t.Fatal(err)
		}
		to := &memberlist.Node{Name: "n2", Addr: net.IPv4(127, 0, 0, 1), PMax: memberlist.ProtocolVersionMax}
		if err := errors.Join(list.SendBestEffort(to, make([]byte, 1000)), list.Shutdown()); err != nil {
			t.Fatal(err)
		}
		if got := isCompressed(out.sent, [][]byte{other, key}); got != compress {
			t.Errorf("with compression %v, isCompressed = %v", compress, got)
		}
	}
}

var nestedMessages = map[string]bool{
	"\x00ping": false,
	"\x07\x02\x00\x02\x00\x02\x00\x09\x04\x09":      false, // the type's number as data
	"\x07\x02\x00\x02\x00\x02\x00a\x09b":            true,
	"\x0cCRC!\x07\x01\x00\x06\x07\x01\x00\x02\x09b": true,
	"\x07\xff\x00": false,
}

func TestCompressedMessagesAreFoundInOthers(t *testing.T) {
	for message, want := range nestedMessages {
		if got := hasCompressed([]byte(message)); got != want {
			t.Errorf("%q: got %v, want %v", message, got, want)
		}
	}
}

func FuzzHasCompressed(f *testing.F) {
	for message := range nestedMessages {
		f.Add([]byte(message))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		if hasCompressed(message) && !bytes.Contains(message, []byte{compressedMessage}) {
			t.Errorf("%q has no compressed message", message)
		}
	})
}
