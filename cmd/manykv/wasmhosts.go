package main

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/manykv/manykv/internal/host/publicca"
	"github.com/manykv/manykv/internal/terminal"
	"github.com/manykv/manykv/wasi"
)

// http returns the transport for the guest's HTTP requests, nil for hosts that are not allowed. It reports the values of
// --allow-http that can match nothing, and the first refused request.
func (g *guest) http(t *terminal.Terminal) func(host string) http.RoundTripper {
	var hosts []string
	for _, value := range g.allowHTTP {
		host, ok := allowedHost(value)
		if !ok {
			t.Err.Printf("manykv: --allow-http %.100q matches no host: want HOST or HOST:PORT, without wildcards or a path\n", value)
			continue
		}
		hosts = append(hosts, host)
	}
	if len(hosts) > 0 {
		if err := publicca.Trust(); err != nil {
			t.Err.Printf("manykv: the guest's HTTPS requests will fail: %v\n", err)
		}
	}
	allowed := wasi.AllowHTTP(hosts...)
	var told sync.Once
	return func(host string) http.RoundTripper {
		transport := allowed(host)
		if transport == nil && (&url.URL{Host: host}).Port() != "" { // without a port, the host asks again with the default one
			told.Do(func() {
				t.Err.Printf("manykv: a request of the guest to %.100q was refused: add --allow-http %.100q\n", host, host)
			})
		}
		return transport
	}
}

var hostName = regexp.MustCompile(`^[\pL\pN_][\pL\pM\pN_.-]*$`)

// allowedHost returns the HOST or HOST:PORT for a value of --allow-http, and whether a request can match it. A URL
// without a path stands for its host and port.
func allowedHost(value string) (host string, ok bool) {
	if scheme, rest, isURL := strings.Cut(value, "://"); isURL {
		defaultPort, known := map[string]string{"http": "80", "https": "443"}[strings.ToLower(scheme)]
		if !known {
			return "", false
		}
		u := url.URL{Host: strings.TrimSuffix(rest, "/")}
		value = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), defaultPort))
	}
	name, port, err := net.SplitHostPort(value)
	if err != nil {
		name = strings.TrimSuffix(strings.TrimPrefix(value, "["), "]")
	} else if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", false
	}
	_, err = netip.ParseAddr(name)
	return value, err == nil || hostName.MatchString(name)
}
