package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server is an in-memory bucket called "b". It is reached through pipes, so that tests can run in
// synctest's time. It is as strict as the strictest real servers: parts need a checksum and must
// all have one size.
type server struct {
	listener
	dialect dialect
	mu      sync.Mutex // guards the fields below
	objects map[string]*object
	uploads map[string]*stored // by id
	seen    []string
	counts  map[string]int
	// fault may respond to a request instead of the server; n counts requests of the same kind,
	// from 1.
	fault func(n int, kind string, w http.ResponseWriter) bool
}

// dialect is how a server treats a conditional PUT.
type dialect string

const (
	amazon            dialect = "Amazon"
	google            dialect = "Google"
	ignoresConditions dialect = "conditions are ignored"
	refusesConditions dialect = "conditions are refused"
)

type object struct {
	data   []byte
	upload string
}

// stored is an incomplete upload.
type stored struct {
	token string
	parts map[string][]byte // by number
}

// listener accepts the other ends of pipes.
type listener chan net.Conn

func (l listener) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

func (l listener) Close() error {
	close(l)
	return nil
}

func (l listener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (l listener) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l <- server:
		return conn{client}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func start(t *testing.T) (*server, *Bucket) {
	t.Helper()
	s := &server{listener: make(listener), objects: make(map[string]*object), uploads: make(map[string]*stored), counts: make(map[string]int)}
	s.dialect = amazon
	b, err := Open(Config{Bucket: "b", Endpoint: "http://s3/v1/", PartSize: 10, Credentials: credentials.NewStaticCredentialsProvider("id", "secret", "")})
	if err != nil {
		t.Fatal(err)
	}
	b.http.Transport.(*http.Transport).DialContext = s.dial
	web := &http.Server{Handler: s}
	var serving sync.WaitGroup
	serving.Go(func() { _ = web.Serve(s) })
	t.Cleanup(func() {
		b.Close()
		_ = web.Close()
		serving.Wait()
	})
	return s, b
}

func refuse(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	fmt.Fprintf(w, "<?xml version=\"1.0\"?>\n<Error><Code>%s</Code><Message>no</Message></Error>", code)
}

func cut(w http.ResponseWriter) { // the connection
	if c, _, err := w.(http.Hijacker).Hijack(); err == nil {
		c.Close()
	}
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	name, q := strings.TrimPrefix(strings.TrimPrefix(r.URL.Path, "/v1/b"), "/"), r.URL.Query()
	kind := r.Method
	for _, k := range []string{"uploads", "partNumber", "uploadId", "list-type"} {
		if q.Has(k) {
			kind += " " + k
			break
		}
	}
	s.mu.Lock()
	s.seen = append(s.seen, kind)
	s.counts[kind]++
	n := s.counts[kind]
	s.mu.Unlock()
	if err != nil || s.fault != nil && s.fault(n, kind, w) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	sum := md5.Sum(body)
	upload := s.uploads[q.Get("uploadId")]
	switch {
	case q.Has("uploadId") && upload == nil:
		refuse(w, 404, "NoSuchUpload")
	case kind == "POST uploads":
		id := "u/" + strconv.Itoa(len(s.uploads)+1)
		s.uploads[id] = &stored{r.Header.Get(uploadHeader), make(map[string][]byte)}
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%s</UploadId></InitiateMultipartUploadResult>", id)
	case r.Method == http.MethodPut && r.Header.Get("Content-MD5") != base64.StdEncoding.EncodeToString(sum[:]):
		refuse(w, 400, "BadDigest")
	case kind == "PUT":
		s.put(w, r.Header, name, body)
	case kind == "PUT partNumber":
		upload.parts[q.Get("partNumber")] = body
		w.Header().Set("ETag", `"`+q.Get("partNumber")+`"`)
	case kind == "POST uploadId":
		if s.objects[name] != nil && r.Header.Get("If-None-Match") == "*" {
			refuse(w, 412, "PreconditionFailed")
		} else if data, why := upload.join(body); why != "" {
			refuse(w, 400, why)
		} else {
			s.objects[name] = &object{data, upload.token}
			delete(s.uploads, q.Get("uploadId"))
			fmt.Fprint(w, "<CompleteMultipartUploadResult/>")
		}
	case kind == "DELETE uploadId":
		delete(s.uploads, q.Get("uploadId"))
		w.WriteHeader(http.StatusNoContent)
	case kind == "DELETE":
		delete(s.objects, name)
		w.WriteHeader(http.StatusNoContent)
	case kind == "GET list-type":
		s.list(w, q)
	case s.objects[name] == nil:
		refuse(w, 404, "NoSuchKey")
	default:
		w.Header().Set("ETag", `"tag"`)
		w.Header().Set(uploadHeader, s.objects[name].upload)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(s.objects[name].data))
	}
}

func (s *server) put(w http.ResponseWriter, h http.Header, name string, body []byte) {
	noneMatch := h.Get("If-None-Match") == "*"
	noGeneration := h.Get("X-Goog-If-Generation-Match") == "0"
	switch {
	case noneMatch && s.dialect == refusesConditions:
		refuse(w, 501, "NotImplemented")
	case noGeneration && strings.Contains(fmt.Sprint(h), "X-Amz-"):
		refuse(w, 400, "ExcessHeaderValues")
	case s.objects[name] != nil && (noneMatch && s.dialect == amazon || noGeneration && s.dialect == google):
		refuse(w, 412, "PreconditionFailed")
	default:
		s.objects[name] = &object{body, cmp.Or(h.Get(uploadHeader), h.Get("X-Goog-Meta-Upload"))}
	}
}

// join returns the object that consists of the listed parts, or an error code.
func (u *stored) join(list []byte) (whole []byte, why string) {
	var done struct{ Part []part }
	if xml.Unmarshal(list, &done) != nil || len(done.Part) == 0 {
		return nil, "MalformedXML"
	}
	for i, p := range done.Part {
		data, size := u.parts[strconv.Itoa(p.PartNumber)], len(u.parts["1"])
		if p.ETag != `"`+strconv.Itoa(p.PartNumber)+`"` || len(data) > size || len(data) < size && i < len(done.Part)-1 {
			return nil, "InvalidPart"
		}
		whole = append(whole, data...)
	}
	return whole, ""
}

// list returns pages of two names or folders.
func (s *server) list(w http.ResponseWriter, q url.Values) {
	var entries []string
	for name := range s.objects {
		rest, ok := strings.CutPrefix(name, q.Get("prefix"))
		if i := strings.Index(rest, "/"); i >= 0 && q.Get("delimiter") == "/" {
			name = q.Get("prefix") + rest[:i+1]
		}
		if ok {
			entries = append(entries, name)
		}
	}
	slices.Sort(entries)
	entries = slices.Compact(entries)
	before, _ := strconv.Atoi(q.Get("continuation-token"))
	entries = entries[before:]
	fmt.Fprintf(w, "<ListBucketResult><EncodingType>%s</EncodingType>", q.Get("encoding-type"))
	for _, name := range entries[:min(2, len(entries))] {
		if strings.HasSuffix(name, "/") && q.Get("delimiter") == "/" && name != q.Get("prefix") {
			fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s</Prefix></CommonPrefixes>", url.QueryEscape(name))
		} else {
			fmt.Fprintf(w, "<Contents><Key>%s</Key></Contents>", url.QueryEscape(name))
		}
	}
	if len(entries) > 2 {
		fmt.Fprintf(w, "<IsTruncated>true</IsTruncated><NextContinuationToken>%d</NextContinuationToken>", before+2)
	}
	fmt.Fprint(w, "</ListBucketResult>")
}
