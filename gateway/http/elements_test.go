package httpapi_test

import (
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/manykv/manykv/internal/testkit/virtual"
)

// forms returns the ways to write a batch of elements.
func forms(elements ...string) []string {
	array, lines := "["+strings.Join(elements, ",")+"]", strings.Join(elements, "\r\n")+"\r\n"
	wide := []byte("\xff\xfe")
	for _, unit := range utf16.Encode([]rune(lines)) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}
	indented := strings.ReplaceAll(lines, `{"key"`, "{\n  \"key\"")
	return []string{array, lines, strings.Join(elements, ""), "\ufeff" + array, "\ufeff" + lines, string(wide), indented, strings.ReplaceAll(array, `"key"`, `"Key"`)}
}

func TestAllBatchesAcceptTheSameForms(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const pairs = `[{"key":"a","value":"{\"n\":1}"},` + "\n" + `{"key":"b","value":"2"}]` + "\n"
		for i := range forms() {
			post := func(verb, want string, elements ...string) {
				t.Helper()
				s.expect("POST", b+verb, forms(elements...)[i], 200, want)
			}
			post(":set-many", `{"applied":2}`+"\n", `{"key":"a","value":{"n": 1}}`, `{"key":"b","value":2}`)
			post(":get-many", pairs, `{"key":"a"}`, `{"key":"b"}`)
			post(":preview", `[{"key":"a","size":7…`, `{"key":"a"}`, `{"key":"b"}`)
			post(":delete-many", `{"applied":2,"removed":2}`+"\n", `{"key":"a","value":"1"}`, `null`, `{"key":"b"}`)
			post(":compare-and-swap-many", `{"results":[{"version":…`, `{"key":"a","if_version":0,"value":{"n": 1}}`, `{"key":"b","if_version":"0","value":0}`)
			post(":change", `{"version":…`, `{"key":"b","value":-3,"ttl":null}`)
			post(":increment-many", `{"results":[{"value":-2,"value_text":"-2"},{"value":1,"value_text":"1"}]}`+"\n", `{"key":"b"}`, `{"key":"b","delta":"3"}`)
			post(":increment", `{"value":2,"value_text":"2"}`+"\n", `{"key":"b"}`)
			s.expect("POST", b+":get-many", "a\nb", 200, pairs)
		}
	})
}

func TestErrorsNameTheElement(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for _, c := range []struct{ verb, good, bad, says string }{
			{":get-many", `"a"`, `true`, "got true"},
			{":preview", `"a"`, `{"key":1}`, `\"key\" is 1, want text`},
			{":delete-many", `"a"`, `{"key":"a","if_version":1}`, `unknown field \"if_version\"`},
			{":set-many", `{"key":"a","value":1}`, `{"key":"a"}`, "want either"},
			{":increment-many", `{"key":"a"}`, `{"key":"a","delta":"x"}`, `\"delta\" is \"x\", want an integer`},
			{":increment-many", `{"key":"a"}`, `null`, "got null"},
			{":compare-and-swap-many", `{"key":"a","if_version":0,"value":1}`, `{"key":"a","if_version":1.7989508460491e+15,"value":1}`, `\"if_version\" is 1.7989508460491e+15, want a version with all`},
			{":change", `{"key":"a","value":1}`, `{"key":"a","value":1,"expires":1}`, `unknown field \"expires\"`},
		} {
			s.expect("POST", b+c.verb, "[\n"+strings.Repeat(c.good+",", 777)+c.bad+","+c.good+"]", 400, "element 778, line 2: "+c.says)
		}
		s.expect("POST", b+":increment", `{"key":"a"}{"key":"b"}`, 400, "2 increments, want one")
		s.expect("GET", b+":count", "", 200, `{"count":0}`+"\n")
	})
}

func TestVersionsMayBeStrings(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		tag := s.expect("PUT", b+"/keys/k", "1", 204, "").Header.Get("ETag")
		swap := fmt.Sprintf(`[{"key":"k","if_version":%s,"value":"2"}]`, tag)
		s.expect("POST", b+":change", swap, 200, `{"version":…`)
		s.expect("POST", b+":compare-and-swap-many", swap, 200, `{"results":[{"code":"conflict"}]}`+"\n")
	})
}

func TestNullIsNotTheEmptyKey(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":set-many", `[{"key":"","value":"1"},{"key":"a","value":"2"}]`, 200, `{"applied":2}`+"\n")
		found := s.expect("POST", b+":get-many", `[null,"a"]`, 200, "[null,\n"+`{"key":"a","value":"2"}]`+"\n").body
		s.expect("POST", b+":delete-many", found, 200, `{"applied":1,"removed":1}`+"\n")
		s.expect("GET", b+"/keys/?key=", "", 200, "1")
		s.expect("POST", b+":change", "null", 200, "{}\n") // a nil slice in Go
	})
}

func TestABodyThatIsDeclaredAsJSONIsOnlyJSON(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":set-many", `[{"key":"a","value":"1"},{"key":"c","value":"2"}]`, 200, `{"applied":2}`+"\n")
		const both = `[{"key":"a","value":"1"},` + "\n" + `{"key":"c","value":"2"}]` + "\n"
		for _, mediaType := range []string{"application/json", "Application/JSON; charset=utf-8", "text/json", "application/vnd.api+json", "application/x-ndjson"} {
			header := "Content-Type: " + mediaType
			bodies := []string{"a,c", "a\nc", "a", "17", "['a', 'c']", "{a}name", "keys=a&keys=c", "\"a\"\nc"}
			if mediaType != "application/x-ndjson" {
				bodies = append(bodies, `"[\"a\", \"c\"]"`, `"a,c"`)
			}
			for _, body := range bodies {
				for _, verb := range []string{":get-many", ":preview", ":delete-many", ":parse"} {
					s.expect("POST", b+verb, body, 400, "Content-Type declares JSON", header)
				}
				for _, verb := range []string{":set-many", ":change", ":increment", ":increment-many", ":compare-and-swap-many"} {
					s.expect("POST", b+verb, body, 400, "invalid", header)
				}
			}
			s.expect("DELETE", b+"/keys/a", "a,c", 400, "must be empty, or a JSON object", header)
			s.expect("GET", b+":count", "a,c", 400, "must be empty, or a JSON object", header)
			s.expect("POST", b+":get-many", `["a","c"]`, 200, both, header)
			s.expect("POST", b+":get-many", `{"key":"a"}`+"\n"+`{"key":"c"}`, 200, both, header)
		}

		s.expect("POST", b+":get-many", "\"a\"\n\"c\"\n", 200, both, "Content-Type: application/x-ndjson")
		for _, mediaType := range []string{"application/x-www-form-urlencoded", "text/plain;charset=UTF-8"} {
			s.expect("POST", b+":get-many", "a\nc", 200, both, "Content-Type: "+mediaType)
		}
	})
}

func TestNullIsNotAValue(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":change", `{"key":"k","value":null,"if_version":0}`, 400, "null is not a value")
		s.expect("POST", b+":change", `{"key":"k","value":null,"ttl":60}`, 400, "null is not a value")
		s.expect("POST", b+":change", `{"key":"k","value":null,"value_base64":"AP8="}`, 200, `{"version":…`)
		s.expect("POST", b+":change", `{"key":"k","value":null,"delete":true}`, 200, `{"deleted":1}`+"\n")
	})
}
