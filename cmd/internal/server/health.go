package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"

	"github.com/manykv/manykv/cmd/internal/address"
	"github.com/manykv/manykv/internal/exitcode"
)

// CheckHealth checks the liveness or readiness of the node whose http setting has this address. It returns the node's
// response if the node is healthy.
func CheckHealth(ctx context.Context, addr string, ready bool) (text string, err error) {
	host, port, err := address.Split(addr)
	if err != nil {
		return "", exitcode.Usagef("--http %q, want host:port: %w", addr, err)
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1" // the server listens on all addresses
	}
	path := "/healthz"
	if ready {
		path = "/readyz"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+net.JoinHostPort(host, strconv.FormatUint(port, 10))+path, nil)
	if err != nil {
		return "", err
	}
	direct := http.Client{Transport: &http.Transport{DisableKeepAlives: true}} // ignores proxies in the environment
	answer, err := direct.Do(r)
	if err != nil {
		return "", exitcode.Hint(fmt.Errorf("the node does not respond: %w", err), "is the node running, with this address in its http setting? 'manykv up --http PORT' sets it for a local cluster")
	}
	defer func() { err = errors.Join(err, answer.Body.Close()) }()
	const maxBodyBytes = 4 << 10
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxBodyBytes))
	if err != nil {
		return "", err
	}
	if answer.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", answer.Status, body)
	}
	return string(body), nil
}
