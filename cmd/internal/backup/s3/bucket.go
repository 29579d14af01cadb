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
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/smithy-go/encoding/httpbinding"

	"github.com/manykv/manykv/internal/wait"
)

// Config describes a bucket. Zero values select the documented defaults.
type Config struct {
	Bucket      string
	Region      string                  // default: us-east-1
	Endpoint    string                  // URL of a server other than Amazon's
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
}

// Open returns a bucket. It does not connect to the server.
func Open(cfg Config) (*Bucket, error) {
	cfg.Region = cmp.Or(cfg.Region, "us-east-1")
	cfg.PartSize = cmp.Or(cfg.PartSize, minPart)
	b := &Bucket{cfg: cfg, signer: v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }), http: &http.Client{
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
	if cfg.Endpoint != "" {
		at, err := url.Parse(strings.TrimSuffix(cfg.Endpoint, "/"))
		if err != nil || at.Host == "" || at.Scheme != "http" && at.Scheme != "https" {
			return nil, fmt.Errorf("endpoint %q of the S3 server, want a URL such as https://host:port", cfg.Endpoint)
		}
		b.base = at.JoinPath(cfg.Bucket)
		return b, nil
	}
	host := "s3." + cfg.Region + ".amazonaws.com"
	if strings.Contains(cfg.Bucket, ".") { // no certificate covers such a host name
		b.base = &url.URL{Scheme: "https", Host: host, Path: "/" + cfg.Bucket}
	} else {
		b.base = &url.URL{Scheme: "https", Host: cfg.Bucket + "." + host, Path: "/"}
	}
	return b, nil
}

// Close closes idle connections.
func (b *Bucket) Close() { b.http.CloseIdleConnections() }

// request is a request that can be sent again.
type request struct {
	method, object string
	query          url.Values
	header         map[string]string
	body           []byte
}

const (
	// attempts and firstPause, which doubles, bound the retries of a request: about 15 seconds.
	attempts   = 7
	firstPause = 250 * time.Millisecond
	// requestTimeout bounds an attempt while data keeps flowing: see conn.
	requestTimeout = time.Hour
	// maxAnswer is more than a list of 1,000 objects needs.
	maxAnswer = 8 << 20
)

// do sends a request until it succeeds or fails permanently, and returns the whole response, which
// must be short.
func (b *Bucket) do(ctx context.Context, r *request) (answer []byte, header http.Header, err error) {
	err = retry(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		resp, err := b.send(ctx, r)
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }() // it was only read
		header = resp.Header
		if answer, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer)); err != nil {
			return err
		}
		// If a request takes long, the server starts with status 200 and white space, and may still
		// fail.
		failed := &Error{Status: resp.StatusCode}
		if xml.Unmarshal(answer, failed) == nil {
			return failed
		}
		return nil
	})
	return answer, header, err
}

// retry calls send until it succeeds, fails permanently or too often, or ctx ends.
func retry(ctx context.Context, send func(ctx context.Context) error) error {
	for n := 1; ; n++ {
		err := send(ctx)
		switch {
		case err == nil || ctx.Err() != nil || !retryable(err):
			return err
		case n == attempts:
			return fmt.Errorf("after %d attempts: %w", n, err)
		}
		if !wait.For(ctx, firstPause<<(n-1)) {
			return err
		}
	}
}

// send sends a request once. The caller closes the response body.
func (b *Bucket) send(ctx context.Context, r *request) (*http.Response, error) {
	credentials, err := b.cfg.Credentials.Retrieve(ctx)
	if err != nil {
		return nil, credentialsError{cmp.Or(errors.Unwrap(err), err)} // the outermost only says that a cache had none
	}
	at := *b.base
	if r.object != "" {
		at.Path = strings.TrimSuffix(at.Path, "/") + "/" + r.object
	}
	at.RawPath, at.RawQuery = httpbinding.EscapePath(at.Path, false), r.query.Encode()
	req, err := http.NewRequestWithContext(ctx, r.method, at.String(), bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	for name, value := range r.header {
		req.Header.Set(name, value)
	}
	sum := sha256.Sum256(r.body)
	digest := hex.EncodeToString(sum[:])
	req.Header.Set("X-Amz-Content-Sha256", digest)
	if err := b.signer.SignHTTP(ctx, credentials, req, digest, "s3", b.cfg.Region, time.Now()); err != nil {
		return nil, err
	}
	resp, err := b.http.Do(req)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err // the URL contains the upload's id and is of no use to the user
		}
		return nil, fmt.Errorf("the S3 server at %s: %w", at.Host, err)
	}
	if resp.StatusCode < 300 {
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
