package kube

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/manykv/manykv/internal/wait"
)

// AccountDir is where Kubernetes mounts a pod's credentials for the API: token, ca.crt and namespace.
const AccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

const (
	// attemptTimeout bounds one attempt. The server's own time-out of a minute is longer than any caller here
	// waits.
	attemptTimeout = 10 * time.Second
	// firstPause and lastPause bound the pause between attempts, unless the server requests a longer one.
	firstPause = 100 * time.Millisecond
	lastPause  = 5 * time.Second
	// maxRejections is how often a token may be rejected in one call: Kubernetes replaces one that has expired, but not
	// that of a service account that was deleted.
	maxRejections = 4
	// maxAnswer is well above the largest Secret: 1 MiB of data, in base64.
	maxAnswer = 4 << 20
	// maxReason limits how much of an answer an error quotes.
	maxReason = 500
)

// Errors that callers can handle.
var (
	// ErrNotFound: the object does not exist.
	ErrNotFound = errors.New("not found")
	// ErrConflict: the object already exists, or has changed since it was read: read it again.
	ErrConflict = errors.New("conflict")
	// ErrForbidden: the service account lacks the permission: a Role is missing.
	ErrForbidden = errors.New("forbidden")
)

// Client calls the API. It keeps no connections open, because calls are rare.
type Client struct {
	server    string // "https://host:port"
	account   string // directory of the service account
	namespace string
}

// InPod returns a client for the pod that this process runs in. account is AccountDir, except in tests.
func InPod(lookupEnv func(string) (string, bool), account string) (*Client, error) {
	host, _ := lookupEnv("KUBERNETES_SERVICE_HOST")
	port, _ := lookupEnv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("not running in a Kubernetes pod: KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set")
	}
	namespace, err := os.ReadFile(filepath.Join(account, "namespace"))
	if err != nil {
		return nil, fmt.Errorf("the pod has no service account (is automountServiceAccountToken false?): %w", err)
	}
	c := &Client{server: "https://" + net.JoinHostPort(host, port), account: account, namespace: strings.TrimSpace(string(namespace))}
	return c, checkName("namespace", c.namespace)
}

// Namespace returns the pod's namespace, in which all objects here are.
func (c *Client) Namespace() string { return c.namespace }

// checkName validates a name by Kubernetes' rules (RFC 1123), before it becomes part of a path.
func checkName(what, name string) error {
	const maxLength = 253
	if name == "" || len(name) > maxLength {
		return fmt.Errorf("%s name %q has %d characters, want 1 to %d", what, name, len(name), maxLength)
	}
	for _, c := range []byte(name) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '.' {
			return fmt.Errorf("%s name %q holds %q, want only a-z, 0-9, dots and -", what, name, c)
		}
	}
	if strings.Trim(name, "-.") != name {
		return fmt.Errorf("%s name %q must begin and end with a letter or digit", what, name)
	}
	return nil
}

// transient is an error after which a call is retried.
type transient struct {
	error
	after    time.Duration // the pause requested by the server
	rejected bool          // the token
}

func (t transient) Unwrap() error { return t.error }

// call retries transient errors until ctx ends. body is nil for a read.
func (c *Client) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	rejections := 0
	var pauses wait.Backoff
	for {
		answer, err := c.attempt(ctx, method, path, body)
		again, ok := errors.AsType[transient](err)
		if !ok {
			return answer, err
		}
		if again.rejected {
			rejections++
			if rejections == maxRejections {
				return nil, again.error
			}
		}
		if !wait.For(ctx, max(pauses.Next(firstPause, lastPause), again.after)) {
			return nil, fmt.Errorf("the Kubernetes API: %w; last error: %w", context.Cause(ctx), again.error)
		}
	}
}

func (c *Client) attempt(ctx context.Context, method, path string, body []byte) (answer []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	caller, token, err := c.credentials()
	if err != nil {
		return nil, transient{error: err} // the files are being replaced
	}
	defer caller.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, method, c.server+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Accept", "application/json")
	r.Header.Set("User-Agent", "manykv")
	if body != nil {
		r.Header.Set("Content-Type", "application/json")
	}
	a, err := caller.Do(r)
	if err != nil {
		return nil, transient{error: err}
	}
	defer func() { err = errors.Join(err, a.Body.Close()) }()
	answer, err = io.ReadAll(io.LimitReader(a.Body, maxAnswer+1))
	switch {
	case err != nil:
		return nil, transient{error: err}
	case len(answer) > maxAnswer:
		return nil, fmt.Errorf("%s %s: an answer of more than %d bytes", method, path, maxAnswer)
	}
	return answer, judge(a, answer)
}

// credentials reads the service account's current token and CA.
func (c *Client) credentials() (caller *http.Client, token string, err error) {
	text, err := os.ReadFile(filepath.Join(c.account, "token"))
	if err != nil {
		return nil, "", err
	}
	ca, err := os.ReadFile(filepath.Join(c.account, "ca.crt"))
	if err != nil {
		return nil, "", err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		return nil, "", fmt.Errorf("%s holds no certificate", filepath.Join(c.account, "ca.crt"))
	}
	caller = &http.Client{
		Transport: &http.Transport{
			TLSClientConfig:   &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12},
			DisableKeepAlives: true,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the token must not go to another server
	}
	return caller, strings.TrimSpace(string(text)), nil
}

// judge returns an error unless the answer is a success.
func judge(a *http.Response, body []byte) error {
	if a.StatusCode/100 == 2 {
		return nil
	}
	err := errors.New(reason(a.Status, body))
	switch a.StatusCode {
	case http.StatusNotFound, http.StatusGone:
		return fmt.Errorf("%w: %w", ErrNotFound, err)
	case http.StatusConflict:
		return fmt.Errorf("%w: %w", ErrConflict, err)
	case http.StatusForbidden:
		return fmt.Errorf("%w: %w", ErrForbidden, err)
	case http.StatusUnauthorized:
		return transient{error: fmt.Errorf("%w: %w", ErrForbidden, err), rejected: true}
	case http.StatusTooManyRequests, http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		seconds, _ := strconv.ParseUint(a.Header.Get("Retry-After"), 10, 16) // any other value requests no pause
		return transient{error: err, after: time.Duration(seconds) * time.Second}
	}
	return err
}

// reason returns the server's error: the message of a Status object, or plain text.
func reason(status string, body []byte) string {
	var s struct {
		Message string `json:"message"`
	}
	text := string(body)
	if json.Unmarshal(body, &s) == nil && s.Message != "" {
		text = s.Message
	}
	text = strings.TrimSpace(text)
	if len(text) > maxReason {
		text = text[:maxReason] + "…"
	}
	return status + ": " + strings.ToValidUTF8(text, "?")
}
