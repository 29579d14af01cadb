package httpapi_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/manykv/manykv/internal/testkit/virtual"
)

const asLines = "Accept: application/x-ndjson"

// download returns the line of a key with its version, as the console saves it.
func (s *site) download(bucket, key string) string {
	return s.ask("POST", bucket+":get-many?details=true", key, asLines).body
}

// versionOf returns the version of a key.
func (s *site) versionOf(bucket, key string) string {
	return strings.Trim(s.ask("GET", bucket+"/keys/"+key, "").Header.Get("Etag"), `"`)
}

// expiredPair returns a pair that has just expired, with further fields.
func expiredPair(key, fields string) string {
	return fmt.Sprintf(`{"key":%q,"value":"new","expires":%q%s}`, key, time.Now().Add(-50*time.Millisecond).Format(time.RFC3339Nano), fields)
}

func TestSetManyChecksVersions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		for i, pair := range []string{`{"key":"k","type":"hash","fields":{"a":"%s"}}`, `{"key":"k","value":"%s"}`} {
			for _, once := range []bool{false, true} {
				header := func(step string) string {
					if once {
						return keyed(t, fmt.Sprint(i, step))
					}
					return ""
				}
				s.expect("POST", b+":set-many", fmt.Sprintf(pair, "first"), 200, `{"applied":1}`+"\n")
				edited := strings.Replace(s.download(b, "k"), "first", "edited", 1)
				s.expect("POST", b+":set-many", fmt.Sprintf(pair, "other"), 200, `{"applied":1}`+"\n")
				s.expect("POST", b+":set-many", edited, 412, `"applied":0,"not_applied":1,"unknown":0,"failed":[{"key":"k","outcome":"not applied"}]`, header("old"))
				s.expect("POST", b+":get-many", "k", 200, fmt.Sprintf(pair, "other")+"\n", asLines)

				edited = strings.Replace(s.download(b, "k"), "other", "edited", 1)
				s.expect("POST", b+":set-many", edited, 200, `{"applied":1}`+"\n", header("new"))
				s.expect("POST", b+":get-many", "k", 200, fmt.Sprintf(pair, "edited")+"\n", asLines)
				if once {
					s.expect("POST", b+":set-many", edited, 200, `{"applied":1}`+"\n", header("new"))
				}
			}
		}

		s.expect("POST", b+":set-many", `{"key":"k","value":"1","Version":"`+s.versionOf(b, "k")+`"}`, 200, `{"applied":1}`+"\n")
		s.expect("POST", b+":set-many", `{"key":"k","value":"2","version":0}`, 412, "conflict")
		s.expect("POST", b+":set-many", `{"key":"k","value":"2","version":1.8e15}`, 400, "all its digits")
		s.expect("POST", b+":set-many", s.download(b, "k"), 400, "ignore_versions=true", "If-None-Match: *")
		s.expect("POST", b+":delete-many", s.download(b, "k"), 400, "ignore_versions=true")
		s.expect("GET", b+"/keys/k", "", 200, "1")
	})
}

func TestPairsWithAndWithoutVersions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":set-many", `{"key":"a","value":"0"}{"key":"b","value":"0"}`, 200, `{"applied":2}`+"\n")
		pairs := `{"key":"c","value":"1"}{"key":"a","value":"1","version":` + s.versionOf(b, "a") + `}{"key":"b","value":"1","version":1}{"key":"a","value":"2"}`
		s.expect("POST", b+":set-many", pairs, 400, "with an Idempotency-Key", keyed(t, ""))
		s.expect("GET", b+"/keys/c", "", 404, "no-such-key")

		s.expect("POST", b+":set-many", pairs, 412, `"applied":3,"not_applied":1,"unknown":0,"failed":[{"key":"b","outcome":"not applied"}]`)
		s.expect("POST", b+":get-many", "a\nb\nc", 200, `{"key":"a","value":"2"}`+"\n"+`{"key":"b","value":"0"}`+"\n"+`{"key":"c","value":"1"}`+"\n", asLines)
	})
}

func TestCopyingPairsWithVersions(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const other = "/v1/buckets/tagged"
		s.expect("PUT", b+"/keys/k", "v", 204, "")
		line := s.download(b, "k")
		s.expect("POST", other+":set-many", line, 412, "ignore_versions=true")
		s.expect("POST", other+":set-many?ignore_versions=true", line, 200, `{"applied":1}`+"\n", "If-None-Match: *")
		s.expect("POST", other+":set-many?ignore_versions=true", line, 200, `{"applied":1}`+"\n")
		s.expect("GET", other+"/keys/k", "", 200, "v")
		s.expect("POST", other+":delete-many?ignore_versions=true", line, 200, `{"applied":1,"removed":1}`+"\n")
	})
}

func TestAnExpiredPairDeletesItsKey(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		const deleted, conflict = `{"applied":0,"expired":1}` + "\n", `"failed":[{"key":"k","outcome":"not applied"}]`
		for _, once := range []bool{false, true} {
			requests := 0
			set := func(pairs string, status int, want, header string) {
				t.Helper()
				headers := []string{header}
				requests++
				if once {
					headers = append(headers, keyed(t, fmt.Sprint(requests)))
				}
				s.expect("POST", b+":set-many", pairs, status, want, headers...)
			}
			s.expect("PUT", b+"/keys/k", "old", 204, "")
			set(expiredPair("k", ""), 200, deleted, "")
			s.expect("GET", b+"/keys/k", "", 404, "no-such-key")

			// The deletion keeps its place in the batch.
			set(`{"key":"j","value":"1"}`+expiredPair("j", "")+expiredPair("k", "")+`{"key":"k","value":"old"}`, 200, `{"applied":2,"expired":2}`+"\n", "")
			s.expect("GET", b+"/keys/j", "", 404, "no-such-key")

			set(expiredPair("k", `,"version":1`), 412, conflict, "")
			set(expiredPair("k", "")+expiredPair("j", "")+`{"key":"new`+fmt.Sprint(once)+`","value":""}`, 412,
				`"applied":1,"not_applied":1,"unknown":0,"expired":1,`+conflict, "If-None-Match: *")
			s.expect("GET", b+"/keys/k", "", 200, "old")
			set(expiredPair("k", `,"version":`+s.versionOf(b, "k")), 200, deleted, "")
			s.expect("GET", b+"/keys/k", "", 404, "no-such-key")
			set(expiredPair("k", ""), 200, deleted, "If-None-Match: *")
		}

		s.expect("PUT", b+"/keys/k", "old", 204, "")
		s.stream(b+":set-many", expiredPair("k", ""), deleted)
		s.expect("GET", b+"/keys/k", "", 404, "no-such-key")
	})
}

func TestATinyTTLDoesNotMeanNever(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("PUT", b+"/keys/a", "old", 204, "")
		s.expect("POST", b+":change", `{"key":"a","ttl":1e-12}`, 200, "{…")
		s.expect("POST", b+":change", `{"key":"b","value":"","ttl":1e-12}`, 200, "{…")
		s.expect("POST", b+":compare-and-swap-many", `{"key":"c","value":"","if_version":0,"ttl":1e-12}`, 200, "{…")
		s.expect("POST", b+":set-many", `{"key":"d","value":"","ttl":1e-12}`, 200, "{…")
		s.expect("PUT", b+"/keys/e", "", 204, "", "Manykv-TTL: 1e-12")
		time.Sleep(time.Second)
		s.expect("POST", b+":get-many", `["a","b","c","d","e"]`, 200, strings.Repeat("null\n", 5), asLines)
	})
}
