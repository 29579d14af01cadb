package httpapi_test

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestBatches(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":set-many", `[{"key":"a","value":"1"},{"key":"","value_base64":"AP8="},{"key":"<b>","value":true}]`, 200, `{"applied":3}`+"\n")
		all := `[{"key":"<b>","value":"true"}` + ",\nnull,\n" + `{"key":"","value_base64":"AP8="}` + ",\n" + `{"key":"a","value":"1"}` + ",\nnull]\n"
		s.expect("POST", b+":get-many", `["<b>","none","","a","none"]`, 200, all)
		// Output is valid input, and lines are equivalent to an array.
		lines := s.expect("POST", b+":get-many", "a\n\"\"\nnone\n", 200, `{"key":"a","value":"1"}`+"\n"+`{"key":"","value_base64":"AP8="}`+"\nnull\n", "Accept: application/x-ndjson").body
		s.expect("POST", b+":delete-many", lines, 200, `{"applied":2,"removed":2}`+"\n")
		s.expect("POST", b+":set-many", lines, 200, `{"applied":2}`+"\n")
		s.expect("POST", b+":delete-many", `["a","none"]`, 200, `{"applied":2,"removed":1}`+"\n")
		s.expect("POST", b+":get-many", `[]`, 200, "[]\n")
		s.expect("POST", b+":set-many", `[]`, 200, `{"applied":0}`+"\n")
	})
}

func TestBatchDetails(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":set-many", `{"key":"a","value":"1","ttl":90}{"key":"b","value":"2"}{"key":"c","value":"3","expires":"2020-01-01T00:00:00Z"}`,
			200, `{"applied":2,"expired":1}`+"\n")
		var found []*struct {
			Key, Value string
			Version    uint64
			TTL        float64
		}
		testkit.Must(t, json.Unmarshal([]byte(s.ask("POST", b+":get-many?details=true&read=lease", `["a","b","c"]`).body), &found))
		if a, b := found[0], found[1]; a.TTL < 60 || a.TTL > 90 || b.TTL != 0 || fmt.Sprintf(`"%d"`, b.Version) != s.ask("GET", "/v1/buckets/TestBatchDetails/keys/b", "").Header.Get("ETag") || found[2] != nil {
			t.Errorf("got %+v, %+v, %+v", found[0], found[1], found[2])
		}
		s.expect("POST", b+":set-many", `{"key":"b","value":"2"}`, 200, `{"applied":1}`+"\n", "Manykv-TTL: 1000")
		if left, err := strconv.ParseFloat(s.ask("GET", b+"/keys/b", "").Header.Get("Manykv-TTL"), 64); err != nil || left < 940 || left > 1000 {
			t.Errorf("got a TTL of %v, %v, want nearly 1000", left, err)
		}
	})
}

func TestWrongBatches(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for _, c := range []struct {
			verb, body string
			status     int
			says       string
		}{
			{"get-many", ``, 400, "the body is empty"},
			{"get-many", `["a",1]`, 400, "element 2, line 1: got 1, want an object, or a key"},
			{"get-many", `["a"`, 400, "unexpected end of input"},
			{"get-many", `["a"] "b"`, 400, "element 2, line 1: got b"},
			{"get-many", "[\"a\xff\"]", 400, "not UTF-8"},
			{"get-many", `["\ud800"]`, 400, "digits of a character"},
			{"get-many", `["\ud83dx"]`, 400, "digits of a character"},
			{"get-many", "\x1f\x8b123", 415, "compressed"},
			{"set-many", `{"key":"a"}`, 400, "line 1"},
			{"set-many", `{"key":"a","value":"1","vlaue":"2"}`, 400, `unknown field \"vlaue\", want \"key\" and \"value\" or \"value_base64\""`}, // no word of flags
			{"set-many", `{"key":"a","value":"1"}` + "\n" + `{"name":"a"}`, 400, `or \"value_base64\""`},
			{"get-many", `{"key":"a","value":"1"}` + "\n" + `{"name":"a"}`, 400, `or \"value_base64\""`},
			{"set-many", `["a"]`, 400, "want a pair"},
			{"set-many", "a,b\n1,2", 400, ""},
			{"get-many", `["a","` + strings.Repeat("k", 4097) + `"]`, 413, "element 2, line 1: too large"},
			{"delete-many", "[\"" + strings.Repeat("k", 4097) + "\"]", 413, "at most 4096 are allowed"},
		} {
			s.expect("POST", b+":"+c.verb, c.body, c.status, c.says)
		}
		s.expect("POST", b+":get-many", `["\ud83d\ude00", "\\ud800"]`, 200, "[null,\nnull]\n")
	})
}

// TestLongBatches: a batch that is too large for one call of the store is split.
func TestLongBatches(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const n = 25_000
		var pairs, keys strings.Builder
		for i := range n {
			fmt.Fprintf(&pairs, `{"key":"k%d","value":"%d"}`+"\n", i, i)
			fmt.Fprintf(&keys, "k%d\n", i)
		}
		s.expect("POST", b+":set-many", pairs.String(), 200, fmt.Sprintf(`{"applied":%d}`+"\n", n))
		s.expect("POST", b+":get-many", keys.String(), 200, pairs.String(), "Accept: application/x-ndjson")
		s.expect("POST", b+":delete-many", keys.String(), 200, fmt.Sprintf(`{"applied":%d,"removed":%d}`+"\n", n, n))
	})
}
