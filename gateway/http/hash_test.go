package httpapi_test

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestHashes(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const encoded, hash = "*2\r\n$4\r\nname\r\n$3\r\nAda\r\n", `{"key":"h","type":"hash","fields":{"name":"Ada"}`
		events := s.listen(t, b+"/events", "")
		s.expect("POST", b+":set-many", `{"key":"h","fields":{"name":"Ada"}}`, 200, `{"applied":1}`+"\n", "Manykv-TTL: 1000")
		present := s.listen(t, b+"/events?present=true", "")
		present.next() // the reset
		for _, l := range []*listener{events, present} {
			if got := l.next(); !strings.Contains(got, hash) {
				t.Errorf("got the event %s, want %s", got, hash)
			}
		}
		if got := s.expect("GET", b+"/keys/h", "", 200, encoded).Header; got.Get("Manykv-Type") != "hash" || got.Get("Manykv-TTL") == "" {
			t.Errorf("got the headers %v, want a type and a TTL", got)
		}
		for _, level := range []string{"linearizable", "leader", "lease", "stale"} {
			s.expect("POST", b+":get-many?read="+level, `["h"]`, 200, "["+hash+"}]\n")
		}
		detailed := s.expect("POST", b+":get-many?details=true", `["h"]`, 200, "["+hash+`,"version":…`).body
		s.expect("POST", b+":set-many", detailed, 200, `{"applied":1}`+"\n")
		s.expect("POST", b+":change", `[{"key":"h","ttl":0}]`, 200, `{"version":…`)
		s.expect("POST", b+":increment", `{"key":"h"}`, 400, "not a decimal number")
		s.expect("PUT", b+"/keys/h", encoded, 400, "set-many sets hashes", "Manykv-Type: hash")
		s.expect("POST", b+":get-many", `["h"]`, 200, "["+hash+"}]\n")
		s.expect("PUT", b+"/keys/h", encoded, 204, "")
		if got := s.expect("GET", b+"/keys/h", "", 200, encoded).Header.Values("Manykv-Type"); got != nil {
			t.Errorf("a string has the type %q", got)
		}
	})
}
