package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"hash"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/smithy-go/encoding/httpbinding"
)

// Config describes a bucket. Zero values select the documented defaults.
type Config struct {
	Bucket      string
	Region      string                  // default: us-east-1
	Endpoint    string                  // URL of a server other than Amazon's; overrides FIPS and DualStack
	FIPS        bool                    // use Amazon's endpoint with FIPS 140 validated TLS
	DualStack   bool                    // use Amazon's endpoint that also has IPv6 addresses
	Credentials aws.CredentialsProvider // asked before each request
	TLS         *tls.Config             // default: trust the system's certificate authorities
	PartSize    int                     // minimum size of an upload's parts; default 8 MiB; servers require 5 MiB
}

// Bucket is a bucket of objects.
type Bucket struct {
	cfg    Config
	base   *url.URL
	http   *http.Client
	signer *v4.Signer

	note            atomic.Pointer[func(string)] // the function that is notified of outages
	reporting       atomic.Bool                  // set while a request that has reported an outage is retried
	worked          atomic.Bool                  // set when the server accepts a request, cleared when one times out
	lacksConditions atomic.Bool                  // set once the server has said that it has no conditional PUT
}

// Open returns a bucket. It does not connect to the server.
func Open(cfg Config) (*Bucket, error) {
	cfg.Region = cmp.Or(cfg.Region, "us-east-1")
	cfg.PartSize = cmp.Or(cfg.PartSize, minPart)
	base, err := cfg.bucketURL()
	if err != nil {
		return nil, err
	}
	b := &Bucket{cfg: cfg, base: base, signer: v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }), http: &http.Client{
		Transport: &http.Transport{
			Proxy:               http.ProxyFromEnvironment,
			DialContext:         dial,
			TLSClientConfig:     cfg.TLS,
			TLSHandshakeTimeout: connectTimeout,
			MaxIdleConnsPerHost: uploads,
			DisableCompression:  true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // it would get our signature
	}}
	b.ReportOutages(func(string) {})
	return b, nil
}

// Close closes idle connections.
func (b *Bucket) Close() { b.http.CloseIdleConnections() }

// request is a request that can be sent again.
type request struct {
	method, object string
	query          url.Values
	header         map[string]string
	body           [][]byte // the chunks of the content
	ifAbsent       bool     // set if the server must refuse to replace an object
	result         string   // an XML element without which the response is incomplete
}

// readerOf returns a reader that leaves chunks intact.
func readerOf(chunks [][]byte) *net.Buffers { return new(net.Buffers(slices.Clone(chunks))) }

func digest(h hash.Hash, chunks ...[]byte) []byte {
	for _, chunk := range chunks {
		h.Write(chunk)
	}
	return h.Sum(nil)
}

const (
	// requestTimeout bounds an attempt while data keeps flowing: see conn.
	requestTimeout = time.Hour
	// maxAnswer is more than a list of 1,000 objects needs.
	maxAnswer = 8 << 20
)

// do sends a request until it succeeds or fails permanently, and returns the whole response, which
// must be short.
func (b *Bucket) do(ctx context.Context, r *request) (answer []byte, header http.Header, err error) {
	err = b.retry(ctx, func() error {
		answer, header, err = b.doOnce(ctx, r)
		return err
	})
	return answer, header, err
}

func (b *Bucket) doOnce(ctx context.Context, r *request) (answer []byte, header http.Header, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := b.send(ctx, r)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = resp.Body.Close() }() // it was only read
	if answer, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer)); err != nil {
		return nil, nil, err
	}
	// If a request takes long, the server starts with status 200 and white space, and may still fail.
	failed := &Error{Status: resp.StatusCode}
	if xml.Unmarshal(answer, failed) == nil {
		return nil, nil, failed
	}
	if !bytes.Contains(answer, []byte(r.result)) {
		return nil, nil, fmt.Errorf("the S3 server's response has no %s", r.result)
	}
	return answer, resp.Header, nil
}

// sign returns a request in the form in which it is sent.
func (b *Bucket) sign(ctx context.Context, r *request) (*http.Request, error) {
	credentials, err := b.cfg.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, credentialsError{cmp.Or(errors.Unwrap(err), err)} // the outermost only says that a cache had none
	}
	at := *b.base
	if r.object != "" {
		at.Path = strings.TrimSuffix(at.Path, "/") + "/" + r.object
	}
	at.RawPath, at.RawQuery = httpbinding.EscapePath(at.Path, false), r.query.Encode()
	req, err := http.NewRequestWithContext(ctx, r.method, at.String(), http.NoBody)
	if err != nil {
		return nil, permanentError{err}
	}
	for _, chunk := range r.body {
		req.ContentLength += int64(len(chunk))
	}
	if req.ContentLength > 0 {
		req.Body = io.NopCloser(readerOf(r.body))
	}
	for name, value := range r.header {
		req.Header.Set(name, value)
	}
	if r.ifAbsent {
		req.Header.Set("If-None-Match", "*")
	}
	sum := hex.EncodeToString(digest(sha256.New(), r.body...))
	req.Header.Set("X-Amz-Content-Sha256", sum)
	if r.ifAbsent && r.method == http.MethodPut && isGoogle(credentials) {
		signForGoogle(req, credentials, time.Now())
		return req, nil
	}
	return req, b.signer.SignHTTP(ctx, credentials, req, sum, "s3", b.cfg.Region, time.Now())
}

// send sends a request once. The caller closes the response body.
func (b *Bucket) send(ctx context.Context, r *request) (*http.Response, error) {
	req, err := b.sign(ctx, r)
	if err != nil {
		return nil, err
	}
	resp, err := b.http.Do(req)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err // the URL contains the upload's id and is of no use to the user
		}
		return nil, fmt.Errorf("the S3 server at %s: %w", b.base.Host, err)
	}
	if resp.StatusCode < 300 {
		b.worked.Store(true)
		return resp, nil
	}
	defer func() { _ = resp.Body.Close() }()                 // it was only read
	text, _ := io.ReadAll(io.LimitReader(resp.Body, 64<<10)) // ignore errors: the rest would not help
	refused := &Error{Status: resp.StatusCode}
	_ = xml.Unmarshal(text, refused) // the response may come from a proxy
	return nil, refused
}

const (
	connectTimeout = 10 * time.Second
	// idleTimeout is how long a connection may be silent during a request: some servers send
	// nothing while they complete a large upload.
	idleTimeout = 2 * time.Minute
)

// conn is a connection that fails only when no data has passed for idleTimeout.
type conn struct{ net.Conn }

func dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{Timeout: connectTimeout}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return conn{c}, nil
}

func (c conn) Read(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(idleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(p)
}

// Write also extends the deadline of the Read that waits for the response.
func (c conn) Write(p []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(idleTimeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}
