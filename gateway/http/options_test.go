package httpapi_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	httpapi "github.com/manykv/manykv/gateway/http"

	"github.com/manykv/manykv/internal/testkit/virtual"
)

func TestEveryWriteRefusesHeadersThatItLacks(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serve(t, apiOf(t))
		for _, operation := range httpapi.Operations() {
			method, path, _ := strings.Cut(operation, " ")
			s.expect(method, path, "{}", 400, "header Manykv-Expires", "Manykv-Expires: 5")
			s.expect(method, path, "{}", 400, "header Content-Range", "Content-Range: bytes 2-3/10")
			s.expect(method, path, "{}", 415, "header Content-Encoding", "Content-Encoding: br")
			listed := httpapi.Headers(operation)
			if !slices.Contains(listed, "Idempotency-Key") { // a read
				continue
			}
			for _, name := range []string{"If-Match", "If-None-Match", "If-Unmodified-Since", "If-Range", "Range", "Manykv-Type"} {
				if !slices.Contains(listed, name) || !strings.Contains(path, "/keys/") {
					s.expect(method, path, "{}", 400, name, name+`: "1"`)
				}
			}
		}
		s.expect("PUT", "/v1/buckets/none", "", 400, "header If-Match", "If-Match: *")
		s.expect("PUT", "/v1/buckets/none", "", 400, "header Manykv-Ttl", "Manykv-TTL: 5")
		s.expect("POST", "/v1/buckets/none:replace?with=tagged", "", 400, "header If-None-Match", "If-None-Match: *")
		s.expect("PUT", "/v1/buckets/none/keys/k", "", 400, "want one number", "Manykv-TTL: 5", "Manykv-TTL: 6")
		s.expect("GET", "/v1/buckets/none", "", 404, `"detail":"bucket \"none\" does not exist"`)
	})
}

func TestOrdinaryHeadersAreAccepted(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const date = "Sat, 01 Jan 2000 00:00:00 GMT"
		always := []string{
			"Manykv-Console: 1", "Manykv-TTL: 600", "Content-Encoding: UTF-8", "If-Modified-Since: " + date,
			"Cache-Control: no-cache", "Accept-Encoding: gzip", "Content-Type: application/json", "X-Request-Id: 1",
		}
		s.expect("PUT", b+"/keys/k", "abc", 204, "", append(always, "Content-Range: bytes 0-2/3")...)
		s.expect("PUT", b+"/keys/k", "abc", 204, "", "If-Match: *", "If-Unmodified-Since: "+date)
		reads := append(always, "Range: bytes=0-", `If-Range: "1"`, `If-None-Match: "1"`, "If-Match: *", "Idempotency-Key: 1")
		s.expect("GET", b+"/keys/k", "", 200, "abc", reads...)
		s.expect("GET", b+"/keys/k", "stray text", 200, "abc")
		s.expect("GET", b+":count", "", 200, `{"count":1}`+"\n", reads...)
		s.expect("POST", b+":get-many", `["k"]`, 200, `[{"key":"k","value":"abc"}]`+"\n", reads...)
		s.expect("POST", b+":delete-many", `["k"]`, 200, `{"applied":1,"removed":1}`+"\n", always...)
		for _, empty := range []string{"{}", " { }\n", "null", "[]", `""`, "\n"} {
			s.expect("PUT", b, empty, 204, "")
			s.expect("DELETE", b+"/keys/k", empty, 204, "", always...)
		}
		s.expect("DELETE", b, "", 204, "", append(always, "If-Match: *")...)
	})
}

func TestEveryWriteOfAValueObeysTheTTL(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for i, c := range []struct {
			verb, body string
			want       float64
		}{
			{":increment", `{"key":"K"}`, 6000},
			{":increment-many", `[{"key":"K"}]`, 6000},
			{":set-many", `[{"key":"K","value":"1","expires":"2020-01-01T00:00:00Z"}]`, 6000},
			{":compare-and-swap-many", `[{"key":"K","value":"1","if_version":0}]`, 6000},
			{":change", `[{"key":"K","value":"1"}]`, 6000},
			{":change", `[{"key":"K","value":"1","ttl":3000}]`, 3000},
			{":change", `[{"key":"K","value":"1","ttl":0}]`, 0},
			{":change", `[{"key":"K","value":"1","keep_ttl":true}]`, 0},
		} {
			for j, once := range []string{"", keyed(t, strconv.Itoa(i))} {
				key := strconv.Itoa(2*i + j)
				s.expect("POST", b+c.verb, strings.Replace(c.body, "K", key, 1), 200, "{…", "Manykv-TTL: 6000", once)
				left, _ := strconv.ParseFloat(s.expect("GET", b+"/keys/"+key, "", 200, "1").Header.Get("Manykv-TTL"), 64)
				if left > c.want+1 || left < c.want*0.8 {
					t.Errorf("%s %s %s: got a TTL of %v, want %v", c.verb, c.body, once, left, c.want)
				}
			}
		}
	})
}

func TestIfNoneMatchOnlyCreates(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const absent = "If-None-Match: *"
		s.expect("POST", b+":set-many", `[{"key":"a","value":"1"},{"key":"h","fields":{"f":"v"}}]`, 200, `{"applied":2}`+"\n", absent)
		for range 2 {
			s.expect("POST", b+":set-many", `[{"key":"a","value":"2"},{"key":"b","value":"2"}]`, 412,
				`"applied":1,"not_applied":1,"unknown":0,"failed":[{"key":"a","outcome":"not applied"}]`, absent, keyed(t, ""))
		}
		s.expect("POST", b+":get-many", "a\nb\nh", 200,
			`{"key":"a","value":"1"}`+"\n"+`{"key":"b","value":"2"}`+"\n"+`{"key":"h","type":"hash","fields":{"f":"v"}}`+"\n", "Accept: application/x-ndjson")
		s.expect("POST", b+":set-many", pairLines(10_001), 200, `{"applied":10001}`+"\n", absent)
		s.expect("POST", b+":set-many", pairLines(10_002), 412, `"applied":0,"not_applied":10002,"unknown":0`, absent)

		s.expect("PUT", b, "", 412, "already exists", absent)
		s.expect("DELETE", b, "", 204, "")
		for range 2 {
			s.expect("PUT", b, "", 201, "", absent, keyed(t, "bucket"))
		}
	})
}

func TestParametersInTheBody(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		name := t.Name()
		s.expect("PUT", b+"/keys/k", "old", 204, "")
		s.expect("PUT", b+"-next", `{"name":"`+name+`-next","hash_tags":true,"ordered":null}`, 201, "")
		s.expect("POST", b+":rename", `{"to":"tagged"}`, 409, `"detail":"bucket \"tagged\" already exists"`)
		for range 2 {
			s.expect("POST", b+":replace?with="+name+"-next", `{"keep_as":"`+name+`-old","allow_empty":true}`, 204, "", keyed(t, ""))
		}
		s.expect("GET", b, "", 200, `{"name":"`+name+`","hash_tags":true}`+"\n")
		for _, c := range []struct{ method, path, body, says string }{
			{"PUT", "", `{"replicas":5}`, `unknown field \"replicas\" in the body, want hash_tags, one_slot, spread, ordered`},
			{"PUT", "", `{"ordered":1}`, "want true or false"},
			{"PUT", "?ordered=true", `{"ordered":false}`, "false in the body, but"},
			{"PUT", "", `ordered=true`, "must be empty, or a JSON object"},
			{"GET", "/keys", `{"prefix":["a"]}`, "want a single value"},
			{"GET", "/keys", `prefix=a`, "must be empty, or a JSON object"},
			{"DELETE", "", `k`, "must be empty, or a JSON object"},
			{"DELETE", "", `["k"]`, "must be empty, or a JSON object"},
			{"DELETE", "", `{"name":"other"}`, "in the body, but"},
			{"DELETE", "/keys/k", `{"key":"other"}`, "in the body, but"},
			{"DELETE", "/keys/k", `{"if_version":1}`, `unknown field \"if_version\"`},
		} {
			s.expect(c.method, b+"-old"+c.path, c.body, 400, c.says)
		}
		s.expect("GET", b+"-old/keys/k", "", 200, "old")
		s.expect("DELETE", b+"-old", "", 204, "")
	})
}
