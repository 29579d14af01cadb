package httpapi_test

import (
	"strings"
	"testing"

	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestParseNamesTheKeysOfABatch(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const pairs = `{"key":"a","value":1e400}` + "\nnull\n" + `{"key":"old","value":"","expires":"2020-01-01T00:00:00Z"} {"key":"h","fields":{"f":""},"ttl":0.001}`
		s.expect("POST", b+":parse?pairs=true", pairs, 200, `[{"key":"a"},`+"\n"+`{"key":"old","expired":true},`+"\n"+`{"key":"h"}]`+"\n")
		s.expect("POST", b+":parse", " a\n\n\"b\\n\"", 200, `[{"key":" a"},`+"\n"+`{"key":"b\n"}]`+"\n")
		s.expect("POST", b+":parse", "[null]", 200, "[]\n")
		s.expect("POST", b+":parse?pairs=true", pairs+"\nkey value", 400, "line 4: got key")
		s.expect("GET", b+":count", "", 200, `{"count":0}`+"\n")

		long := s.ask("POST", b+":parse?pairs=true", pairLines(10_001)+pairs).body
		if want := `{"key":"k10000"},` + "\n" + `{"key":"a"},` + "\n" + `{"key":"old","expired":true},`; !strings.Contains(long, want) || strings.Count(long, "expired") != 1 {
			t.Errorf("got a list that ends with %q, want %q", long[max(len(long)-200, 0):], want)
		}
		if strings.Contains(s.ask("GET", "/v1/openapi.json", "").body, ":parse") {
			t.Error("the OpenAPI document has an operation that is only for the console")
		}
	})
}

func TestARefusedBatchBeginsWithTheCause(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":set-many", pairLines(1)+`{"key":5,"value":""}`, 400, `"detail":"element 2, line 2: \"key\" is 5`)
	})
}
