//go:build linux

package upgrade

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"github.com/manykv/manykv/internal/resp"
	"github.com/manykv/manykv/internal/testkit"
	"github.com/manykv/manykv/kv"
)

// A batcher reads and writes batches in one protocol.
type batcher interface {
	// getMany returns "" for a missing key.
	getMany(bucket string, keys []string) ([]string, error)
	// setMany gives each key its valueIn the bucket.
	setMany(bucket string, keys []string) error
}

// httpBatcher calls the HTTP API, or a program that imitates it.
type httpBatcher struct {
	site *site
	url  string
}

func (h httpBatcher) getMany(bucket string, keys []string) (values []string, _ error) {
	body, _, err := h.site.request("POST", h.url+"/v1/buckets/"+bucket+":get-many", `["`+strings.Join(keys, `","`)+`"]`)
	if err != nil {
		return nil, err
	}
	var pairs []struct{ Value string }
	err = json.Unmarshal(body, &pairs)
	for _, p := range pairs {
		values = append(values, p.Value)
	}
	return values, err
}

func (h httpBatcher) setMany(bucket string, keys []string) error {
	body := "[" + strings.Join(strings.Fields(ndjson(bucket, keys)), ",") + "]"
	_, _, err := h.site.request("POST", h.url+"/v1/buckets/"+bucket+":set-many", body)
	return err
}

// A statusError is an HTTP response that reports a failure.
type statusError struct {
	code int
	body []byte
}

func (e statusError) Error() string { return fmt.Sprintf("status %d: %s", e.code, e.body) }

// request makes an HTTP request. headers alternates between names and values.
func (s *site) request(method, url, body string, headers ...string) ([]byte, http.Header, error) {
	request, err := http.NewRequestWithContext(s.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	request.Close = true // a pooled connection may lead to a node that has been killed
	for header := range slices.Chunk(headers, 2) {
		request.Header.Set(header[0], header[1])
	}
	response, err := (&http.Client{Timeout: testkit.Limit}).Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = response.Body.Close() }() // it has been read
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		err = statusError{response.StatusCode, text}
	}
	return text, response.Header, err
}

type redisBatcher struct {
	site *site
	addr string
}

func (r redisBatcher) do(bucket string, args ...string) (any, error) {
	server := resp.Server{Addr: r.addr, Database: slices.Index(siteDatabases, bucket), Timeout: testkit.Limit}
	conn, err := resp.Dial(r.site.t.Context(), server, kv.MaxValueBytes)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Do(args...)
}

func (r redisBatcher) getMany(bucket string, keys []string) ([]string, error) {
	reply, err := r.do(bucket, append([]string{"MGET"}, keys...)...)
	return redisStrings(reply), err
}

func (r redisBatcher) setMany(bucket string, keys []string) error {
	args := []string{"MSET"}
	for _, key := range keys {
		args = append(args, key, valueIn(bucket, key))
	}
	_, err := r.do(bucket, args...)
	return err
}

// redisStrings returns the elements of an array, with "" for those that are not strings.
func redisStrings(reply any) (all []string) {
	elements, _ := reply.([]any)
	for _, e := range elements {
		text, _ := e.([]byte)
		all = append(all, string(text))
	}
	return all
}
