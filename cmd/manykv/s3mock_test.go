package main

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// s3Mock serves S3 buckets on loopback. It has only what a backup and a restore need while nothing fails; package s3
// tests the protocol.
type s3Mock struct {
	url     string
	regions map[string]string // by bucket
	stored  chan struct{}     // signals that an object was created

	mu      sync.Mutex                // guards the fields below
	objects map[string][]byte         // by path
	parts   map[string]map[int][]byte // by path and number
}

func startS3Mock(t *testing.T, regions map[string]string) *s3Mock {
	m := &s3Mock{
		regions: regions, stored: make(chan struct{}, 1),
		objects: make(map[string][]byte), parts: make(map[string]map[int][]byte),
	}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	m.url = server.URL
	return m
}

// environment returns the variables that make the mock a process's only AWS service, whatever the developer has configured.
func (m *s3Mock) environment() (env []string) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			env = append(env, name+"=")
		}
	}
	return append(env, "AWS_ENDPOINT_URL="+m.url, "AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret",
		"AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull)
}

func (m *s3Mock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil { // the client was killed
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	path, query := strings.TrimPrefix(r.URL.Path, "/"), r.URL.Query()
	bucket, _, _ := strings.Cut(path, "/")
	object, exists := m.objects[path]
	switch {
	case !strings.Contains(r.Header.Get("Authorization"), "/"+m.regions[bucket]+"/s3/"):
		http.Error(w, "<Error><Code>AuthorizationHeaderMalformed</Code></Error>", http.StatusBadRequest)
	case query.Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult>")
		for _, name := range slices.Sorted(maps.Keys(m.objects)) {
			if strings.HasPrefix(name, bucket+"/"+query.Get("prefix")) {
				fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", strings.TrimPrefix(name, bucket+"/"))
			}
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case query.Has("uploads"):
		m.parts[path] = make(map[int][]byte)
		fmt.Fprint(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case query.Has("partNumber"):
		number, _ := strconv.Atoi(query.Get("partNumber"))
		m.parts[path][number] = body
	case r.Method == http.MethodPost:
		var whole []byte
		for number := range len(m.parts[path]) {
			whole = append(whole, m.parts[path][number+1]...)
		}
		m.create(path, whole)
		fmt.Fprint(w, "<CompleteMultipartUploadResult/>")
	case r.Method == http.MethodPut:
		m.create(path, body)
	case r.Method == http.MethodDelete:
		delete(m.objects, path)
	case !exists:
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
	default:
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(object))
	}
}

// create stores an object. The caller holds mu.
func (m *s3Mock) create(path string, content []byte) {
	m.objects[path] = content
	select {
	case m.stored <- struct{}{}:
	default:
	}
}
