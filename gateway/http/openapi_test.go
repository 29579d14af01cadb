package httpapi_test

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	httpapi "github.com/manykv/manykv/gateway/http"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/internal/testkit/virtual"
	"github.com/manykv/manykv/kv"
)

// document is the OpenAPI document of a handler.
type document struct {
	Paths map[string]map[string]struct {
		Parameters  []struct{ Name, In string }
		RequestBody *struct{ Content map[string]any }
		Responses   map[string]any
	}
	Components struct {
		Schemas map[string]struct {
			Properties map[string]struct{ Type any }
		}
	}

	mu      sync.Mutex
	schemas *jsonschema.Compiler
}

func documentOf(t testing.TB, h http.Handler) *document {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), "GET", "/v1/openapi.json", nil))
	d := &document{schemas: jsonschema.NewCompiler()}
	testkit.Must(t, json.Unmarshal(w.Body.Bytes(), d))

	whole, err := jsonschema.UnmarshalJSON(w.Body)
	testkit.Must(t, err)
	d.schemas.AssertFormat()
	testkit.Must(t, d.schemas.AddResource("urn:openapi", whole))
	return d
}

// validate checks each JSON value in a text against the schema at a place in the document.
func (d *document) validate(text []byte, place ...string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	pointer := "urn:openapi#"
	for _, name := range place {
		pointer += "/" + url.PathEscape(strings.ReplaceAll(name, "/", "~1"))
	}
	schema, err := d.schemas.Compile(pointer)

	values := json.NewDecoder(bytes.NewReader(text))
	values.UseNumber()
	for err == nil && values.More() {
		var value any
		if err = values.Decode(&value); err == nil {
			err = schema.Validate(value)
		}
	}
	return err
}

var bucketName, keyName = regexp.MustCompile(`^/v1/buckets/[^/:]+`), regexp.MustCompile(`/keys/.*`)

func operationOf(r *http.Request) (path, method string) {
	path = bucketName.ReplaceAllString(r.URL.EscapedPath(), "/v1/buckets/{bucket}")
	return keyName.ReplaceAllString(path, "/keys/{key}"), strings.ToLower(strings.Replace(r.Method, "HEAD", "GET", 1))
}

// checkRequest returns an error unless the document allows a request.
func (d *document) checkRequest(r *http.Request, body []byte) error {
	path, method := operationOf(r)
	o, ok := d.Paths[path][method]
	if !ok {
		return errors.New("no such operation")
	}
	for name := range r.URL.Query() {
		if !slices.Contains(o.Parameters, struct{ Name, In string }{name, "query"}) {
			return fmt.Errorf("no parameter %q", name)
		}
	}
	if o.RequestBody == nil || o.RequestBody.Content["application/json"] == nil {
		return nil
	}
	return d.validate(body, "paths", path, method, "requestBody", "content", "application/json", "schema")
}

// checkResponse returns an error unless the document allows a response.
func (d *document) checkResponse(r *http.Request, w *httptest.ResponseRecorder) error {
	path, method := operationOf(r)
	status, mediaType := fmt.Sprint(w.Code), w.Header().Get("Content-Type")
	if w.Code >= http.StatusBadRequest {
		status = "default"
	}
	if d.Paths[path][method].Responses[status] == nil {
		return fmt.Errorf("no status %s", status)
	}
	if !strings.HasSuffix(mediaType, "json") {
		return nil
	}
	return d.validate(w.Body.Bytes(), "paths", path, method, "responses", status, "content", mediaType, "schema")
}

// serveValidating starts a server that fails the test if it disagrees with its OpenAPI document: about a response,
// or about whether a request is invalid.
func serveValidating(t testing.TB) *site {
	cfg := apiOf(t)
	cfg.Top = func(context.Context, string, int, func(string) bool) (kv.Top, error) {
		return kv.Top{Buckets: []kv.Traffic{{Bucket: "b"}}, Users: []kv.Traffic{}, Keys: []kv.Traffic{}, Values: []kv.LargeValue{{}}}, nil
	}
	_, h := open(t, cfg)
	d := documentOf(t, h)

	s := virtual.NewServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		refusal := cmp.Or(err, d.checkRequest(r, body))
		if refusal == nil && strings.HasSuffix(r.URL.Path, "/events") { // it never ends
			h.ServeHTTP(w, r)
			return
		}

		got := httptest.NewRecorder()
		h.ServeHTTP(got, r)
		if (refusal != nil) != (got.Code == http.StatusBadRequest) {
			t.Errorf("%s %s %.200s gets %d %.200s, but the document says: %v", r.Method, r.URL, body, got.Code, got.Body, refusal)
		}
		if err := d.checkResponse(r, got); err != nil {
			t.Errorf("%s %s gets %d %.200s, but the document says: %v", r.Method, r.URL, got.Code, got.Body, err)
		}
		maps.Copy(w.Header(), got.Header())
		w.WriteHeader(got.Code)
		w.Write(got.Body.Bytes())
	}))
	s.Start()
	t.Cleanup(s.Close)
	return &site{t, s.URL}
}

func TestTheDocumentAgreesWithTheParser(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s := serveValidating(t)
		b := newBucket(t)
		values := []string{`"text"`, `1.5`, `true`, `{"a":[null]}`, `[1,{}]`}
		with := func(format string, fields ...string) (elements []string) {
			for _, f := range fields {
				elements = append(elements, fmt.Sprintf(format, f))
			}
			return elements
		}
		keys := []string{`"k"`, `null`, `{"key":"k"}`, `{"key":"h","type":"hash","fields":{"a":"1"},"ttl":5}`, `1`, `{"name":"k"}`, `{"key":1}`, `["k"]`}
		increments := with(`{"key":"n"%s}`, ``, `,"delta":-1`, `,"delta":"9007199254740993"`, `,"delta":null`, `,"delta":1.5`, `,"delta":"x"`, `,"by":1`)
		conditions := with(`{"key":"c","value":"",%s}`, `"if_version":0`, `"if_version":"17"`, `"if_version":-1`, `"if_version":"x"`,
			`"if_version":0,"ttl":"1.5"`, `"if_version":0,"ttl":null`, `"if_version":0,"ttl":true`, `"version":0`)
		conditions = append(conditions, with(`{"key":"c","if_version":0,"value":%s}`, values...)...)

		for verb, elements := range map[string][]string{
			":set-many": slices.Concat(
				with(`{"key":"k","value":%s}`, append(values, `null`)...),
				with(`{"key":"h","fields":{%s}}`, ``, `"a":null`, `"a":"1","b":2,"c":{}`),
				with(`{"key":"k","value":"",%s}`, `"ttl":90`, `"ttl":"90"`, `"ttl":null`, `"ttl":"1h"`, `"expires":"2001-01-01T00:00:00Z"`, `"expires":null`,
					`"expires":"soon"`, `"version":1`, `"version":"1"`, `"version":null`, `"version":-1`, `"if_version":1`),
				[]string{`null`, `"k"`, `{"value":""}`, `{"key":"k","value_base64":"AP8="}`},
			),
			":get-many?details=true": keys, ":preview": keys, ":delete-many": keys,
			":increment-many":        append(increments, `null`),
			":compare-and-swap-many": append(conditions, `{"key":"c","value":""}`, `null`),
			":change":                slices.Concat(conditions, []string{`{"key":"c","delete":true,"value":null}`, `{"key":"c","delete":1}`, `null`}),
		} {
			for _, element := range elements {
				s.ask("POST", b+verb, "["+element+"]", "Content-Type: application/json")
				if element[0] == '{' {
					s.ask("POST", b+verb, element, "Content-Type: application/json")
				}
			}
		}
		for _, element := range increments {
			s.ask("POST", b+":increment", element)
		}
		s.expect("PATCH", b+"?quota=1GiB", "", 204, "")
		for _, path := range []string{b + "?sizes=true", b + "/keys", b + ":count", "/v1/buckets?sizes=true", "/v1/top", "/v1/buckets/none"} {
			s.ask("GET", path, "")
		}
	})
}

// Whoever adds an integer to a response has to decide whether JavaScript could round it.
func TestEveryLargeIntegerIsAlsoAString(t *testing.T) {
	small := []string{
		"version",                                                                     // package numbering keeps them below 2^53
		"applied", "not_applied", "unknown", "expired", "removed", "deleted", "count", // keys that exist
		"keys", "bytes", "size", "field_count", "indexing", "status",
	}
	h, err := httpapi.New(httpapi.Config{})
	testkit.Must(t, err)
	defer h.Close()

	for name, schema := range documentOf(t, h).Components.Schemas {
		for field, is := range schema.Properties {
			if is.Type == "integer" && !slices.Contains(small, field) && schema.Properties[field+"_text"].Type != "string" {
				t.Errorf("%s.%s is only a number", name, field)
			}
		}
	}
}

func TestLargeIntegersAsStrings(t *testing.T) {
	virtual.Run(t, func(t *testing.T) {
		s, b := withBucket(t)
		s.expect("POST", b+":increment", `{"key":"n","delta":"9007199254740993"}`, 200, `{"value":9007199254740993,"value_text":"9007199254740993"}`+"\n")
		s.expect("POST", b+":increment-many", `{"key":"n","delta":2}`, 200, `{"results":[{"value":9007199254740995,"value_text":"9007199254740995"}]}`+"\n")
		s.expect("PATCH", b+"?quota=9007199254740993", "", 204, "")
		for _, path := range []string{b, "/v1/buckets"} {
			testkit.Await(t, "the quota is shown", func() bool {
				return strings.Contains(s.ask("GET", path+"?sizes=true", "").body, `"quota":9007199254740993,"quota_text":"9007199254740993"`)
			})
		}
	})
}
